"""The application for gunicorn with gevent and `--preload`. A call is under way at each fork."""

from gevent import monkey

monkey.patch_all()

from web import stand_by, wsgi  # noqa: F401 - the patch comes first, and gunicorn looks for `wsgi`

stand_by()
