"""Cases about watches. A driver has at most one watch, and reads from it only during `next`.

    watch      opens a watch of "name", or of "prefix" (may be empty); optional "renewals": true and "after": an id.
               Answers {}. It may connect at once or at the first `next`, so either may answer with the error.
    next       waits for the next event, and answers with "type" and "id", and
                   for "state"  "holds": a list of holds
                   otherwise    "hold": one hold
               A hold is {"name", "fence", "why"}; "why" is null or absent unless the type is "ended".
    unwatch    stops the watch in the usual way of the language, and answers {}. The driver goes on running.

Errors are as for the other ops. A wrong argument is "refused". The end of the input ends the driver, also with a watch open.
"""
