"""The supervisor's own measurements, and its records of incidents.

passive, growth  take samples without a request
recorder         finds the present causes, and records each incident
incident_file    the file of those records
incidents        explains the past from that file and the events
"""
