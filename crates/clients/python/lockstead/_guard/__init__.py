"""The object that stands for a held lock, its release and its keep."""
