"""The pages of docs/reference, written from the code. `make reference` runs this package."""
