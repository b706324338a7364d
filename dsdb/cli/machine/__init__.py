"""`dsdb start --processes`: several nodes, each in a process of its own, that run as one machine behind one port.

`layout` derives the nodes' settings, `supervisor` runs in the parent process, `member` in each node's process, and `messages`
has what they tell each other.
"""
