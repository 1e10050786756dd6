//! Matrix tests of observability, MCP and administration features.
