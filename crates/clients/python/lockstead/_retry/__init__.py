"""The retry loop of one request. The order of the nodes and their health are in `_cluster.py`."""
