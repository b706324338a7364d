"""Tests that arrange one situation on whole nodes in simulated time, and check its outcome or count its round trips."""
