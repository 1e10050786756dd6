//! A nemesis that removes a member as the manual describes. The node rejoins as a new learner, serves without a vote
//! for a while, and is then promoted.

use super::super::membership::{learn, needs_three, promote, take_out};
use super::super::{Needs, Nemesis};
use super::drain::drain;
use super::{end, until_member, until_ready};
use crate::history::PROMOTE as PROMOTE_NAME;

/// The nemesis that promotes a learner to a voter.
pub(in crate::nemesis) const PROMOTE: Nemesis = Nemesis {
    name: PROMOTE_NAME,
    about: "a member is drained and taken out, comes back as a new one without a vote, serves, and gets its vote",
    cannot: needs_three,
    needs: Needs::Nothing,
    strike: |case, chance| {
        Box::pin(async move {
            let victim = case.victim(chance)?;
            let drained = drain(case, &victim).await;
            take_out(case, &victim).await?;
            end(&victim).await?;
            victim.lose_data()?;
            learn(case, &victim).await?;
            until_ready(case, &victim, true).await?;
            drained?;
            tokio::time::sleep(chance.millis(0, 4_000)).await;
            promote(case, &victim).await?;
            let id = victim.member();
            until_member(case, id, |member, _| member["role"] == "voter").await?;
            case.struck(&[victim.id], format!("member {id} has a vote"));
            Ok(())
        })
    },
};
