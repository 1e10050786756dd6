//! A nemesis that removes a member as the manual describes. The node rejoins as a new learner, serves without a vote
//! for a while, and is then promoted.

use super::super::membership::{add_learner, needs_three_nodes, promote, remove_member};
use super::super::{Nemesis, Requirement};
use super::drain::drain;
use super::{shut_down, wait_for_member, wait_for_readiness};
use crate::history::PROMOTE as PROMOTE_NAME;

/// The nemesis that promotes a learner to a voter.
pub(in crate::nemesis) const PROMOTE: Nemesis = Nemesis {
    name: PROMOTE_NAME,
    about: "a member is drained and taken out, comes back as a new one without a vote, serves, and gets its vote",
    cannot: needs_three_nodes,
    needs: Requirement::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.claim_victim(chance)?;
            let drained = drain(case, &victim).await;
            remove_member(case, &victim).await?;
            shut_down(&victim).await?;
            victim.lose_data()?;
            add_learner(case, &victim).await?;
            wait_for_readiness(case, &victim, true).await?;
            drained?;
            tokio::time::sleep(chance.millis(0, 4_000)).await;
            promote(case, &victim).await?;
            let id = victim.member();
            wait_for_member(case, id, |member, _| member["role"] == "voter").await?;
            case.record_effect(&[victim.id], format!("member {id} has a vote"));
            Ok(())
        })
    },
};
