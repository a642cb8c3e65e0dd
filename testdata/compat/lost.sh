#!/bin/sh
# A tool whose outcome is unknown, because a signal ends it.
kill -9 $$
