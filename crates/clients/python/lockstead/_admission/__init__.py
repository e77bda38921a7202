"""The limits on the calls in flight and on waiters, and the measuring of the program's own stalls."""
