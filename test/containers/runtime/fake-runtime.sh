#!/bin/sh
# Stands in for `crun exec`. Runs its last argument, the container ID, as a script in a new session.
for script; do :; done
setsid sh -c "$script"
exit $?
