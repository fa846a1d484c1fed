"""Passwords and access tokens.

jwt_tokens   signed tokens (JWT): a member with the key can verify them without storing them
passwords    hashes passwords and checks them against hashes, in a separate thread
tokens       access tokens: maps the token of a request to a user
"""
