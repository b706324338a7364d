"""The settings of a session that change the texts of values, and the texts in other styles than the default."""
