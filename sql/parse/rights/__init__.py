"""The statements about roles, their rights, and the policies of rows."""
