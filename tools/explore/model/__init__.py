"""The terms that all parts of a search share: its scenario, its time, and the result of a run."""
