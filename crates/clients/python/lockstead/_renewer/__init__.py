"""The renewals of held locks, and the thread or event loop that runs them."""
