"""The parts of the public calls that both clients share: the checks of arguments, and the decorator."""
