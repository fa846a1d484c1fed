"""The vocabulary of clusters: documents, errors, names, states, selectors, services. No I/O."""
