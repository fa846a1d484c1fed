"""The user's machine: folders, logs, owners of files, and explanations of system errors."""
