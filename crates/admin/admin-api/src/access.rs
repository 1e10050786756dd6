//! Endpoints for API keys, users, teams, limit profiles and sign-in.
