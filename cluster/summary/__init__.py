"""Answers three questions of a person on call in sentences, for `/v1/summary` and the dashboard.

health    Is it well? `conclave health` takes its verdict and its next steps from here too
backups   Are the backups current and verified?
repairs   Is a repair waiting, running or given up, and what has it done?
journal   keeps the events that those answers mention
"""
