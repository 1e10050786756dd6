//! One answer that is bought or sold: what the marketplace gets at its end.

use super::reports::Reports;
use crate::routing::Supplier;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio_util::sync::CancellationToken;
use trade::SigningKey;
use trade::money::{Price, Tokens};
use trade::settlement::sign_receipt;

/// What a supplier writes at the end of a stream whose capacity it took back: a comment, which no text of a model can be.
pub const TAKEN_BACK: &[u8] = b"\n: capacity taken back\n\n";

/// An answer that is bought or sold. Clones are of the same one.
#[derive(Clone, Debug)]
pub struct Deal(Arc<Terms>);

#[derive(Debug)]
struct Terms {
    reports: Reports,
    request: String,
    pass: String,
    model: Arc<str>,
    price: Price,
    side: Side,
    commission: AtomicU64,
}

#[derive(Debug)]
enum Side {
    /// Signs for what it got, and adds up what that cost.
    Buyer { signing: Arc<SigningKey>, spent: Arc<AtomicU64> },
    /// Shows that it was asked; `ended` where it took its capacity back.
    Supplier { asked: Value, ended: CancellationToken },
}

impl Deal {
    pub(super) fn bought(
        reports: &Reports,
        signing: &Arc<SigningKey>,
        [request, pass]: [String; 2],
        supplier: &Supplier,
    ) -> Self {
        let side = Side::Buyer { signing: signing.clone(), spent: supplier.spent.clone() };
        Self::new(reports, [request, pass], &supplier.model, supplier.price, side)
    }

    pub(super) fn sold(
        reports: &Reports,
        [request, pass]: [String; 2],
        model: &Arc<str>,
        price: Price,
        (asked, ended): (Value, CancellationToken),
    ) -> Self {
        Self::new(reports, [request, pass], model, price, Side::Supplier { asked, ended })
    }

    fn new(reports: &Reports, [request, pass]: [String; 2], model: &Arc<str>, price: Price, side: Side) -> Self {
        let (reports, model, commission) = (reports.clone(), model.clone(), AtomicU64::new(0));
        Self(Arc::new(Terms { reports, request, pass, model, price, side, commission }))
    }

    /// The answer has come to its end, or was cut after so many tokens.
    pub fn end(&self, prompt: u64, completion: u64, is_cut: bool) {
        let Terms { reports, request, pass, model, price, side, commission } = &*self.0;
        let tokens = Tokens { prompt, completion };
        let mut row = json!({
            "request_id": request, "pass_id": pass, "model": &**model, "prompt_tokens": prompt, "completion_tokens": completion,
        });
        if is_cut {
            row["cut"] = true.into();
        }
        match side {
            Side::Buyer { signing, spent } => {
                spent.fetch_add(price.total(price.of(tokens)), Ordering::Relaxed);
                row["receipt"] = sign_receipt(signing, request, pass, tokens).into();
                reports.put("buyer", &row);
            }
            // What was taken back costs nothing.
            Side::Supplier { ended, .. } if ended.is_cancelled() => return,
            Side::Supplier { asked, .. } => {
                row["asked"] = asked.clone();
                reports.put("supplier", &row);
            }
        }
        commission.store(price.commission(price.of(tokens)), Ordering::Release);
    }

    /// What the marketplace takes for it, in nano-USD, once that is known. A supplier pays nothing.
    pub fn commission(&self) -> Option<u64> {
        let is_bought = matches!(self.0.side, Side::Buyer { .. });
        Some(self.0.commission.load(Ordering::Acquire)).filter(|nano_usd| is_bought && *nano_usd > 0)
    }

    /// Whether it is bought.
    pub fn is_bought(&self) -> bool {
        matches!(self.0.side, Side::Buyer { .. })
    }

    /// Whether this gateway took back what the answer needs.
    pub fn was_taken_back(&self) -> bool {
        matches!(&self.0.side, Side::Supplier { ended, .. } if ended.is_cancelled())
    }
}
