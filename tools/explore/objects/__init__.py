"""Compares the objects of Kubernetes with those of clean runs. Pure.

kinds       a kind with its API group, and its name in titles
helm        the objects that store the revisions of a Helm release
stored      one object as etcd has it, and whether it is compared
fields      an object as paths and values, without the fields that always differ
store       all objects during one run, and the writes of its current step
snapshot    all objects at one moment, with names for what is generated
compare     the differences between two snapshots
equivalence values that read differently, but are equal
timers      workloads whose status Kubernetes will still change
rollouts    the work that awaits a paused controller manager
whole       all places at which a long value differs, for `accept`
history     what a step does to the values that masks hide; `certificates` may be renewed
ignore      the user's masks
children    the objects that a controller writes, as the properties compare them
expected    the snapshots of the clean runs, and the masks that they teach
unclear/    results that neither pass nor fail
equal_pods  recognises a run in which equal pods have only changed places
health      reads whether the custom resources and pods of a snapshot are in their desired state
importance  orders the differences of objects for a reader, and joins those of one list item
moving      finds a value that is on another item of a status list in each clean run
"""
