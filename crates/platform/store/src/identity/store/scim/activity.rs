//! Stores when each directory last sent a request, and its latest rejections.

use crate::db::sql::{Row, sql};
use crate::db::{DbTransaction, Lane};
use crate::error::StoreError;
use crate::identity::scim::{ScimActivity, ScimRejection};
use crate::identity::store::{Store, commit};
use base::clock::wall_us;
use serde_json::json;

/// The maximum number of stored rejections per directory.
const REJECTIONS_MAX: usize = 20;

impl Store {
    pub(in crate::identity) async fn record_scim_request(
        &self,
        issuer: &str,
        rejection: Option<ScimRejection>,
    ) -> Result<(), StoreError> {
        let mut tx = self.database.with_lane(Lane::Directory).begin().await?;
        let mut rejections = lock_directory(&mut tx, issuer).await?.rejections;
        if let Some(rejection) = rejection {
            // Directories retry, and the retries must not displace other rejections.
            rejections.retain(|earlier| earlier.message != rejection.message);
            rejections.insert(0, rejection);
            rejections.truncate(REJECTIONS_MAX);
            let update = sql("UPDATE scim_activity SET rejections = $2 WHERE issuer = $1");
            tx.run(update.bind(issuer).bind(json!(rejections).to_string().as_str())).await?;
        }
        commit(tx).await
    }

    pub(in crate::identity) async fn scim_activity(&self, issuer: &str) -> Result<ScimActivity, StoreError> {
        read(self.database.fetch_optional(sql("SELECT * FROM scim_activity WHERE issuer = $1").bind(issuer)).await?)
    }
}

/// Records the time of a request. The row's lock makes the directory's changes on all nodes run one at a time.
pub(super) async fn lock_directory(tx: &mut DbTransaction, issuer: &str) -> Result<ScimActivity, StoreError> {
    let upsert = sql("INSERT INTO scim_activity (issuer, last_request_at, rejections) VALUES ($1, $2, '[]') \
                      ON CONFLICT (issuer) DO UPDATE SET last_request_at = $2 RETURNING last_request_at, rejections");
    read(tx.fetch_optional(upsert.bind(issuer).bind(wall_us())).await?)
}

fn read(row: Option<Row>) -> Result<ScimActivity, StoreError> {
    let Some(row) = row else { return Ok(ScimActivity::default()) };
    let rejections = serde_json::from_str(&row.text("rejections")?).unwrap_or_default();
    Ok(ScimActivity { last_request_at: Some(row.unsigned("last_request_at")?), rejections })
}
