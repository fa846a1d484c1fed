"""The properties that a controller must have without any fault.

Each property has one module with its cases, its action, its check and its words: `alive`, `quiet`,
`updates`, `cleanup` and `repair`. A *case* is one planned run of a property.

    table        all properties by name
    property     their base class, and the means that a run gives an action
    cases        the samples and children of the first clean run, from which the cases follow
    evaluate     turns the observations of a case into a symptom or a remark, by evidence alone
    kept         the objects that a controller keeps on purpose
    schema/      the fields of a custom resource, each with the values to try
    desired      what the user wants of a custom resource, and the patches that change it
    differences  compares a changed object's children with those of one that was created that way
    sums         compares a creation that has several changes with their single effects
    masked       the part of a masked value that is still compared
    edits        the edit of a child that its controller must undo
    commands     the actions as commands of kubectl

`run.cases` does all I/O, and `verdict.cases` decides which runs a case needs.
"""
