"""Drills: break the cluster on purpose, under load, and judge what its clients saw.

    plan/      random drills, and drills in Python
    library/   the drills that come with conclave
    run/       carries out the steps and undoes them, whatever happens
    probe/     the clients that put load on the cluster, in a process of their own
    usage/     whether the user's programs use the cluster
    judge/     recorded history ──► figures, verdict and exit code
    explain/   the requests of services around each finding
    report/    the report, and the folders that keep it
    view/      the report as text, Markdown, HTML, JUnit XML and GitHub annotations
    target/    target files, which describe an external etcd and how a drill may break it
    errors     errors that keep a drill from measuring

`load` offers the same load and verdict to Python programs and tests. Drills share their files and
steps (`tools.scenario`) and their output formats (`tools.report`) with searches.
"""
