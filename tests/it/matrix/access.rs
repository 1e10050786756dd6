//! Matrix tests of identities, limits and prices.
