"""Membership changes: `change` is the intent, and `next_step` chooses the steps."""
