//! Matrix tests of request types and routing features.
