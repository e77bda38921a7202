"""The tokens that this process holds, and the header `lockstead-holds`."""
