"""The report of `conclave diagnose`: one HTML page to attach to a ticket.

page      turns a diagnosis into the page
timeline  draws its samples as SVG
file      writes the page, and replaces only an earlier one
"""
