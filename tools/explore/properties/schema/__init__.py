"""Derives the changes of `updates` from the schema of a CRD and from a sample. Pure.

    fields       chooses the fields to try, with their edits, and lists all others
    tree         pairs each part of the schema with the sample's value
    values       makes up lists and objects; `scalars` makes up numbers and texts
    known_types  recognises the types of Kubernetes, and has values for them
    validation   checks a value as the API server does
    branches     resolves allOf, anyOf and oneOf
    patterns     matches a regular expression, and makes up texts for it

The generators only propose values. `validation` decides which of them are used.
"""
