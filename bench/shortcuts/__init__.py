"""What each shortcut of transactions gains on the load that suits it best."""
