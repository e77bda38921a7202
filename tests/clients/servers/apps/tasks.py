"""The application for Celery, and a web front that waits for each task."""

import os
from urllib.parse import parse_qsl

import web
from celery import Celery

app = Celery(broker=os.environ["BROKER"], backend=os.environ["BROKER"])
work = app.task(web.work, name="work")
# The workers inherit a connection.
web.client.get("scheduler")


def wsgi(request, start_response):
    work.delay(**dict(parse_qsl(request["QUERY_STRING"]))).get(timeout=90)
    start_response("200 OK", [])
    return []
