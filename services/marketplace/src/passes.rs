//! Passes: what holds back a part of a buyer's balance for a supplier.

use crate::app::{Account, new_id};
use crate::refusal::Refusal;
use store::db::Change;
use store::db::sql::{Row, sql};
use trade::PublicKey;
use trade::money::Price;
use trade::pass::{LASTING_S, Pass, VALID_S};

/// Answers may be reported for so long after a pass is over. Then what is left of it goes back to the buyer.
pub(crate) const TOLD_WITHIN_US: u64 = 24 * 3_600_000_000;

/// A supplier whose gateway has not said for so long that it is there is offered no more. They say so every 20 seconds.
pub(crate) const SILENT_US: u64 = 60_000_000;

/// What somebody can be bought from.
#[derive(Clone, Debug)]
pub(crate) struct Offered {
    pub(crate) service: String,
    pub(crate) supplier: String,
    pub(crate) endpoint: String,
    pub(crate) model: String,
    pub(crate) price: Price,
    pub(crate) region: String,
}

/// What a pass is to hold beyond what was spent of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PassSize {
    pub(crate) nano_usd: u64,
    /// Whether it may hold what there is, where that is less.
    pub(crate) may_be_less: bool,
}

/// Gives a buyer a pass for an offer, or makes the one that it has good for longer; and what it still pays for. None where the balance does
/// not reach.
pub(crate) async fn renew(
    change: &mut Change,
    buyer: &Account,
    key: &PublicKey,
    offer: &Offered,
    size: PassSize,
    now_us: u64,
) -> Result<Option<(Pass, u64)>, Refusal> {
    let text = "SELECT id, max_nano_usd, spent_nano_usd, is_released FROM passes WHERE buyer_id = $1 AND service_id = $2 AND public_key = $3 \
                AND closed_us IS NULL";
    let known = change.first(sql(text).bind(&*buyer.id).bind(&*offer.service).bind(&*key.to_string())).await?;
    let (id, max, spent, is_released) = match &known {
        Some(row) => {
            let is_released = row.whole("is_released")? > 0;
            (row.text("id")?, row.whole("max_nano_usd")?, row.whole("spent_nano_usd")?, is_released)
        }
        None => (new_id()?, 0, 0, false),
    };
    // Nothing is held any more for one whose supplier was gone.
    let held = if is_released { 0 } else { max - spent };
    let mut more = size.nano_usd.saturating_sub(held);
    if size.may_be_less {
        let text = "SELECT balance - held AS free FROM users WHERE id = $1";
        let free = change.first(sql(text).bind(&*buyer.id)).await?.map_or(Ok(0), |row| row.signed("free"))?;
        more = more.min(u64::try_from(free).unwrap_or(0));
    }
    let left = held + more;
    let text = "UPDATE users SET held = held + $1 WHERE id = $2 AND balance - held >= $1";
    if left == 0 || more > 0 && change.run(sql(text).bind(more).bind(&*buyer.id)).await? == 0 {
        return Ok(None);
    }
    // Its buyer has a lasting one beside it, for when the marketplace is away.
    let (max, until_us) = (spent + left, now_us + LASTING_S * 1_000_000);
    if known.is_some() {
        let text = "UPDATE passes SET max_nano_usd = $1, until_us = $2, is_released = 0, commission_percent = $3 WHERE id = $4";
        let pass = sql(text).bind(max).bind(until_us).bind(offer.price.commission_percent);
        change.run(pass.bind(&*id)).await?;
    } else {
        let text = "INSERT INTO passes (id, buyer_id, service_id, supplier_id, model, public_key, input_nano_usd_per_1k, \
                    output_nano_usd_per_1k, commission_percent, max_nano_usd, until_us) \
                    VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)";
        let pass =
            sql(text).bind(&*id).bind(&*buyer.id).bind(&*offer.service).bind(&*offer.supplier).bind(&*offer.model);
        let pass = pass
            .bind(&*key.to_string())
            .bind(offer.price.input_nano_usd_per_1k)
            .bind(offer.price.output_nano_usd_per_1k)
            .bind(offer.price.commission_percent);
        change.run(pass.bind(max).bind(until_us)).await?;
    }
    let pass = Pass {
        id,
        endpoint: offer.endpoint.clone(),
        model: offer.model.clone(),
        price: offer.price,
        max_nano_usd: max,
        buyer: *key,
        until_s: now_us / 1_000_000 + VALID_S,
    };
    Ok(Some((pass, left)))
}

/// Gives back what passes hold for suppliers that are gone, or offer nothing any more: those of one buyer, or of all. Answers of before
/// are paid all the same, as far as there is money.
pub(crate) async fn release_gone(change: &mut Change, buyer: Option<&str>, now_us: u64) -> Result<(), sqlx::Error> {
    let text = "SELECT p.id, p.buyer_id, p.max_nano_usd - p.spent_nano_usd AS left FROM passes p JOIN services s ON s.id = p.service_id \
                WHERE p.closed_us IS NULL AND p.is_released = 0 AND (p.buyer_id = $1 OR $1 = '') \
                AND (s.ended_us IS NOT NULL OR s.seen_us < $2) ORDER BY p.buyer_id, p.id LIMIT 500";
    let gone = sql(text).bind(buyer.unwrap_or_default()).bind(now_us.saturating_sub(SILENT_US));
    for row in change.all(gone).await? {
        let text = "UPDATE passes SET is_released = 1 WHERE id = $1 AND is_released = 0";
        if change.run(sql(text).bind(&*row.text("id")?)).await? > 0 {
            let text = "UPDATE users SET held = held - $1 WHERE id = $2";
            change.run(sql(text).bind(row.whole("left")?).bind(&*row.text("buyer_id")?)).await?;
        }
    }
    Ok(())
}

/// A pass as the books know it.
#[derive(Clone, Debug)]
pub(crate) struct Issued {
    pub(crate) id: String,
    pub(crate) buyer: String,
    pub(crate) supplier: String,
    pub(crate) model: String,
    pub(crate) key: PublicKey,
    pub(crate) price: Price,
    pub(crate) left: u64,
    pub(crate) is_open: bool,
    /// Whether nothing is held back for it any more.
    pub(crate) is_released: bool,
}

/// Finds a pass, and keeps others from it until the change is done.
pub(crate) async fn lock(change: &mut Change, id: &str) -> Result<Option<Issued>, Refusal> {
    change.run(sql("UPDATE passes SET reports = reports + 1 WHERE id = $1").bind(id)).await?;
    let text = "SELECT id, buyer_id, supplier_id, model, public_key, input_nano_usd_per_1k, output_nano_usd_per_1k, \
                commission_percent, max_nano_usd, spent_nano_usd, is_released, closed_us FROM passes WHERE id = $1";
    let Some(row) = change.first(sql(text).bind(id)).await? else { return Ok(None) };
    let mut issued = issued(&row)?;
    if issued.is_released {
        // What others hold by now is not to be had.
        let text = "SELECT balance - held AS free FROM users WHERE id = $1";
        let free = change.first(sql(text).bind(&*issued.buyer)).await?.map_or(Ok(0), |row| row.signed("free"))?;
        issued.left = issued.left.min(u64::try_from(free).unwrap_or(0));
    }
    Ok(Some(issued))
}

fn issued(row: &Row) -> Result<Issued, sqlx::Error> {
    let unreadable = |_| store::db::sql::unreadable("public_key", "is no key");
    Ok(Issued {
        id: row.text("id")?,
        buyer: row.text("buyer_id")?,
        supplier: row.text("supplier_id")?,
        model: row.text("model")?,
        key: PublicKey::parse(&row.text("public_key")?).map_err(unreadable)?,
        price: Price {
            input_nano_usd_per_1k: row.whole("input_nano_usd_per_1k")?,
            output_nano_usd_per_1k: row.whole("output_nano_usd_per_1k")?,
            commission_percent: row.whole("commission_percent")?,
        },
        left: row.whole("max_nano_usd")?.saturating_sub(row.whole("spent_nano_usd")?),
        is_open: row.optional_whole("closed_us")?.is_none(),
        is_released: row.whole("is_released")? > 0,
    })
}
