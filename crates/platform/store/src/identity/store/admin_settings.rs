//! Records the restrictions that an admin sets, and prevents team leads from loosening them. Both happen in the same
//! transaction as the change.

use super::{profiles, rows};
use crate::audit::Actor;
use crate::db::DbTransaction;
use crate::db::sql::sql;
use crate::error::StoreError;
use crate::role::Role;
use ledger::model::UserId;
use tenants::admin_settings::{AdminSettings, Restrictions, SUSPENDED};

/// Returns the `AdminSettings` for a new key or user. If `actor` is an admin, the restrictions in `new` are recorded as
/// admin-imposed.
pub(super) fn initial(new: &Restrictions, actor: &Actor) -> AdminSettings {
    let mut settings = AdminSettings::default();
    settings.record(new, |_| actor.is_admin());
    settings
}

/// A change of a key's or a user's restrictions.
pub(super) struct Update<'a> {
    pub(super) settings: &'a AdminSettings,
    pub(super) old: Restrictions,
    pub(super) new: Restrictions,
    /// The role of the user whose restrictions are changed, or `None` if the update changes a key.
    pub(super) user_role: Option<Role>,
}

impl Update<'_> {
    /// Returns the admin-imposed restrictions to store after this update. The callback `is_set` takes the name of a
    /// restriction and returns whether the update sets it. Fails if a team lead tries to loosen an admin-imposed
    /// restriction.
    pub(super) async fn apply(
        self,
        tx: &mut DbTransaction,
        actor: &Actor,
        is_set: impl Fn(&str) -> bool,
    ) -> Result<AdminSettings, StoreError> {
        if actor.is_team_lead() {
            let mut binding = self.settings.clone();
            if self.user_role == Some(Role::TeamLead) {
                // A lead never loosens a lead's limits, including those from an issuer's profile or an earlier release.
                binding.record(&self.old, |name| name != SUSPENDED);
            }
            if let Some(profile) = profiles::find(tx, &self.old.profile).await? {
                binding.include_profile(&profile);
            }
            binding.check(&self.old, &self.new)?;
        }
        let mut settings = self.settings.clone();
        if is_set(SUSPENDED) {
            settings.set_local_suspension(self.new.suspended)?;
        }
        settings.record(&self.new, |name| actor.is_admin() && is_set(name));
        Ok(settings)
    }
}

/// Checks that an API key may be reassigned away from `user`. Fails if the user was removed, or if `actor` is a team
/// lead and an admin has set restrictions on the user.
pub(super) async fn check_key_leaves_user(
    tx: &mut DbTransaction,
    user: UserId,
    actor: &Actor,
) -> Result<(), StoreError> {
    let query = sql("SELECT admin_settings, suspended_at, disabled_at FROM users WHERE id = $1").bind(user);
    let Some(row) = tx.fetch_optional(query).await? else { return Ok(()) };
    if row.optional_unsigned("disabled_at")?.is_some() {
        let problem = "This key is permanently disabled because its user was deleted. Create a new key.";
        return Err(StoreError::Conflict { field: "user", problem: problem.to_owned() });
    }
    if actor.is_team_lead() && !rows::admin_settings(&row)?.is_empty() {
        let message = "An admin set limits or a suspension on this key's user. Ask an admin to reassign the key.";
        return Err(StoreError::Forbidden(message.to_owned()));
    }
    Ok(())
}
