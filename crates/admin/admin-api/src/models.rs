//! Endpoints for models, aliases, targets and the configuration.
