"""HTTP connections, DNS and TLS. The credentials are in `_access.py`, and the endpoints in `_address.py`."""
