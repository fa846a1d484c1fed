#!/bin/sh
exec /opt/conclave/image/health
