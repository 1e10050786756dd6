-- What companies need: a commission of their own, and credit that no gateway holds which is gone.

-- What the marketplace takes on top of what is bought with the pass.
ALTER TABLE passes ADD COLUMN commission_percent BIGINT NOT NULL DEFAULT 5;
-- Whether what is left of it went back ahead of time, since its supplier is gone.
ALTER TABLE passes ADD COLUMN is_released BIGINT NOT NULL DEFAULT 0;
-- When the supplier's gateway last said that it is there; NULL: it is of a version that does not say so.
ALTER TABLE services ADD COLUMN seen_us BIGINT;
