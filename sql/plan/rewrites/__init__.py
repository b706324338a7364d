"""Brings equal questions to one form, before either executor is chosen.  `rules` has the list of all rewrites."""
