"""One acquire call, from its turn to a valid grant, and the state that the calls of a client share."""
