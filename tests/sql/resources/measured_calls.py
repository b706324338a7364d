"""Takes a measure at each call of a function."""


def measured(monkeypatch, owner, name, measure):
    """Return a list that gets a measure of each call."""
    found, function = [], getattr(owner, name)
    monkeypatch.setattr(owner, name, lambda *arguments: found.append(measure(*arguments)) or function(*arguments))
    return found
