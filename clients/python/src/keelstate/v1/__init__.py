"""The messages of the gRPC API. `make proto` generates them."""
