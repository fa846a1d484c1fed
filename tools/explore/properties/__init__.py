"""The properties that a controller must have without any fault. Pure.

A *case* is one planned run of a property: the user's action, and the objects that must follow.

    cases        the cases of a search, from the objects of its first clean run
    schema       the fields of a custom resource, each with the values to try
    values       makes values up that fit a schema; `known_types` has those of Kubernetes' types
    desired      what the user wants of a custom resource, and the patches that change it
    updates      compares a changed object's children with those of one that was created that way
    masked       the part of a masked value that is still compared
    edits        the edit of a child that its controller must undo
    commands     the actions as commands of kubectl
    evaluate     turns the observations of a case into a symptom or a remark

`run.cases` performs the actions, and `verdict.cases` decides which runs a case needs.
"""
