-- Accounts, offers, passes, and the books. All money is whole nano-dollars, all times are microseconds since 1970.

CREATE TABLE users (
    id TEXT PRIMARY KEY,
    email TEXT NOT NULL,
    display_name TEXT NOT NULL,
    -- What the account is called by where nobody trades with themselves: the part of its address behind the @.
    domain TEXT NOT NULL,
    key_hash BYTEA,
    -- What the account's gateway signs requests and receipts with.
    public_key TEXT,
    code_hash BYTEA,
    made_us BIGINT NOT NULL,
    proven_us BIGINT,
    balance BIGINT NOT NULL DEFAULT 0,
    -- What of it passes hold back.
    held BIGINT NOT NULL DEFAULT 0,
    -- What it has paid for answers in all, and how many answers it had; of how many of those it never told.
    settled BIGINT NOT NULL DEFAULT 0,
    answers BIGINT NOT NULL DEFAULT 0,
    unsigned BIGINT NOT NULL DEFAULT 0
);
CREATE UNIQUE INDEX users_by_key ON users (key_hash);
CREATE UNIQUE INDEX users_by_email ON users (email) WHERE proven_us IS NOT NULL;

-- Models that may be sold.
CREATE TABLE models (
    name TEXT PRIMARY KEY,
    added_us BIGINT NOT NULL
);

CREATE TABLE services (
    id TEXT PRIMARY KEY,
    user_id TEXT NOT NULL REFERENCES users (id),
    model TEXT NOT NULL,
    endpoint TEXT NOT NULL,
    host TEXT NOT NULL,
    region TEXT NOT NULL,
    input_nano_usd_per_1k BIGINT NOT NULL,
    output_nano_usd_per_1k BIGINT NOT NULL,
    context BIGINT NOT NULL,
    tokens_per_sec BIGINT NOT NULL,
    made_us BIGINT NOT NULL,
    ended_us BIGINT
);
CREATE INDEX services_by_model ON services (model, ended_us);
CREATE INDEX services_by_user ON services (user_id);

CREATE TABLE provider_health (
    provider_id UUID NOT NULL,
    endpoint VARCHAR(512) NOT NULL,
    model VARCHAR(128) NOT NULL,
    region VARCHAR(64) NOT NULL,
    latency_p50_ms INT NOT NULL,
    latency_p99_ms INT NOT NULL,
    success_rate NUMERIC(5,4) NOT NULL,
    last_check TIMESTAMPTZ NOT NULL,
    PRIMARY KEY (provider_id, endpoint, model)
);
CREATE INDEX provider_health_by_model ON provider_health (model, region);
-- Ids of users are text elsewhere.
CREATE INDEX provider_health_by_text ON provider_health ((CAST(provider_id AS TEXT)), endpoint, model);

-- What each buyer says of a supplier. The table above is what comes of it.
CREATE TABLE health_reports (
    provider_id TEXT NOT NULL,
    endpoint TEXT NOT NULL,
    model TEXT NOT NULL,
    reporter_id TEXT NOT NULL,
    latency_ms BIGINT NOT NULL,
    latency_p99_ms BIGINT NOT NULL,
    -- Of ten thousand.
    success_rate BIGINT NOT NULL,
    at_us BIGINT NOT NULL,
    PRIMARY KEY (provider_id, endpoint, model, reporter_id)
);

CREATE TABLE passes (
    id TEXT PRIMARY KEY,
    buyer_id TEXT NOT NULL REFERENCES users (id),
    service_id TEXT NOT NULL REFERENCES services (id),
    supplier_id TEXT NOT NULL REFERENCES users (id),
    model TEXT NOT NULL,
    public_key TEXT NOT NULL,
    input_nano_usd_per_1k BIGINT NOT NULL,
    output_nano_usd_per_1k BIGINT NOT NULL,
    -- What it may cost in all, and what it has: the difference is held back.
    max_nano_usd BIGINT NOT NULL,
    spent_nano_usd BIGINT NOT NULL DEFAULT 0,
    until_us BIGINT NOT NULL,
    closed_us BIGINT,
    -- Counts up with each report, so that those of both sides come one after the other.
    reports BIGINT NOT NULL DEFAULT 0
);
CREATE INDEX passes_by_buyer ON passes (buyer_id, service_id);
CREATE INDEX passes_open ON passes (until_us) WHERE closed_us IS NULL;

CREATE TABLE usage_reports (
    pass_id TEXT NOT NULL REFERENCES passes (id),
    request_id TEXT NOT NULL,
    -- buyer or supplier.
    side TEXT NOT NULL,
    prompt_tokens BIGINT NOT NULL,
    completion_tokens BIGINT NOT NULL,
    receipt TEXT,
    at_us BIGINT NOT NULL,
    PRIMARY KEY (pass_id, request_id, side)
);
CREATE INDEX usage_reports_by_time ON usage_reports (at_us);

-- What became of each answer: paid, frozen (the numbers differ), or unsigned (the buyer never told of it).
CREATE TABLE trades (
    pass_id TEXT NOT NULL REFERENCES passes (id),
    request_id TEXT NOT NULL,
    buyer_id TEXT NOT NULL,
    supplier_id TEXT NOT NULL,
    model TEXT NOT NULL,
    state TEXT NOT NULL,
    prompt_tokens BIGINT NOT NULL,
    completion_tokens BIGINT NOT NULL,
    cost_nano_usd BIGINT NOT NULL,
    commission_nano_usd BIGINT NOT NULL,
    at_us BIGINT NOT NULL,
    PRIMARY KEY (pass_id, request_id)
);
CREATE INDEX trades_by_buyer ON trades (buyer_id, at_us);
CREATE INDEX trades_by_supplier ON trades (supplier_id, at_us);
CREATE INDEX trades_by_pair ON trades (buyer_id, supplier_id, at_us);

-- Buyers and suppliers whose numbers differed too often.
CREATE TABLE parted (
    buyer_id TEXT NOT NULL,
    supplier_id TEXT NOT NULL,
    at_us BIGINT NOT NULL,
    PRIMARY KEY (buyer_id, supplier_id)
);

-- Double entry: those of one reason sum to zero. Rows are never changed; a mistake is countered by others.
CREATE TABLE entries (
    reason TEXT NOT NULL,
    -- A user's id, `marketplace`, or `outside`.
    account TEXT NOT NULL,
    nano_usd BIGINT NOT NULL,
    note TEXT NOT NULL,
    at_us BIGINT NOT NULL,
    PRIMARY KEY (reason, account)
);
CREATE INDEX entries_by_account ON entries (account, at_us);

-- Gateways that say that they run. No address is kept.
CREATE TABLE installations (
    id TEXT PRIMARY KEY,
    version TEXT NOT NULL,
    platform TEXT NOT NULL,
    database_type TEXT NOT NULL,
    nodes BIGINT NOT NULL,
    first_us BIGINT NOT NULL,
    last_us BIGINT NOT NULL
);
CREATE TABLE installation_days (
    -- Since 1970, in UTC.
    day BIGINT NOT NULL,
    id TEXT NOT NULL,
    PRIMARY KEY (day, id)
);
