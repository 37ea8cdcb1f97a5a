"""Handles each event once, in a transaction of the application's database. It has the design of sdk/inbox/."""
