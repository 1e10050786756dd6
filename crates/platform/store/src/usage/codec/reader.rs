//! Reads the fields of a journal record of any version.

use super::{INCOMPLETE, KIND_DECISION, KIND_HEADER, KIND_INTENT, KIND_LOG, KIND_SETTLED, KIND_VOID, Record};
use crate::usage::billing_details::{BillingDetails, JOURNAL_ORDER};
use crate::usage::record::{CallId, Intent, RequestId, ServedAs, SettledAttempt, Status};
use ledger::model::{CountedQuotas, Epoch, Incarnation, KeyId, Priority, TeamId, TeamQuotas, UserId, Windows};
use std::sync::Arc;

/// A cursor over the remaining bytes of a record, with the record's version.
pub(super) struct RecordReader<'a> {
    pub(super) rest: &'a [u8],
    pub(super) version: u8,
}

impl<'a> RecordReader<'a> {
    pub(super) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some(taken)
    }

    fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u8(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(super) fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    fn string(&mut self) -> Option<&'a str> {
        let length = self.u16()?;
        std::str::from_utf8(self.take(length.into())?).ok()
    }

    pub(super) fn id(&mut self) -> Option<Option<[u8; 16]>> {
        match self.u8()? {
            0 => Some(None),
            1 => self.array().map(Some),
            _ => None,
        }
    }

    pub(super) fn record(&mut self, kind: u8) -> Option<Record> {
        Some(match kind {
            KIND_HEADER => Record::Header { segment: self.u64()?, boot_id: self.string()?.to_owned() },
            KIND_INTENT => Record::Intent(self.intent()?),
            KIND_SETTLED => Record::Settled(self.intent()?, self.read_outcome()?),
            KIND_VOID => Record::Void(self.call()?),
            KIND_DECISION if self.version >= 8 => Record::Decision(self.take(self.rest.len())?.to_vec()),
            KIND_LOG if self.version >= 9 => Record::Log(self.take(self.rest.len())?.to_vec()),
            _ => return None,
        })
    }

    pub(super) fn call(&mut self) -> Option<CallId> {
        Some(CallId { request: RequestId(self.array()?), attempt: self.u8()? })
    }

    pub(super) fn intent(&mut self) -> Option<Intent> {
        let mut intent = Intent {
            call: self.call()?,
            incarnation: Incarnation(self.u64()?),
            reservation: self.u64()?,
            pool: Arc::from(self.string()?),
            model: Arc::from(self.string()?),
            target: Arc::from(self.string()?),
            key_id: KeyId(self.array()?),
            user: self.id()?.map(UserId),
            team: self.id()?.map(TeamId),
            priority: Priority(self.u8()?),
            tokens_reserved: self.u64()?,
            started_wall_us: self.u64()?,
            epoch: Epoch(self.since_version(2, Self::u64)?),
            spent: self.since_version(2, Self::u64)?,
            cost_reserved_nano_usd: self.since_version(3, Self::u64)?,
            counted: self.since_version(3, Self::read_counted)?,
            session: self.since_version(5, Self::id)?,
            tag: self.since_version(7, Self::text)?,
            served: None,
        };
        intent.counted.windows.quarter = self.since_version(7, Self::u64)?;
        if self.since_version(10, Self::u8)? > 0 {
            let model = self.string()?.into();
            let upstream_model = self.string()?.into();
            let [via_alias, has_fallback_price] = self.array()?.map(|flag| flag > 0);
            intent.served = Some(ServedAs { model, upstream_model, via_alias, has_fallback_price });
        }
        for _ in 0..self.since_version(10, Self::u8)? {
            intent.counted.list_team(TeamQuotas { team: TeamId(self.array()?), kinds: self.u16()? });
        }
        Some(intent)
    }

    fn read_outcome(&mut self) -> Option<SettledAttempt> {
        let status = match self.u8()? {
            0 => Status::Ok,
            1 => Status::Cut,
            2 => Status::Lost,
            _ => return None,
        };
        let prompt_tokens = self.u64()?;
        let completion_tokens = self.u64()?;
        let charged_tokens = self.u64()?;
        let http_status = self.u16()?;
        let flags = self.u8()?;
        Some(SettledAttempt {
            status,
            prompt_tokens,
            completion_tokens,
            charged_tokens,
            http_status,
            streamed: flags & 1 > 0,
            incomplete: *INCOMPLETE.get(usize::from(flags >> 1))?,
            latency_us: self.u64()?,
            wait_us: self.u64()?,
            cost_nano_usd: self.since_version(3, Self::u64)?,
            guardrail_matches: self.since_version(6, Self::text)?,
            provider_request_id: self.since_version(8, Self::text)?,
            reported_nano_usd: self.since_version(10, Self::u64)?.checked_sub(1),
            billing_details: if self.version < 8 || self.rest.is_empty() {
                None
            } else {
                Some(self.billing_details()?)
            },
        })
    }

    pub(super) fn billing_details(&mut self) -> Option<BillingDetails> {
        let mut billed = BillingDetails::default();
        for indexes in JOURNAL_ORDER {
            let set = if self.rest.is_empty() { 0 } else { self.u16()? };
            for (_, index) in indexes.iter().enumerate().filter(|(bit, _)| set & 1 << bit != 0) {
                billed.numbers[*index] = self.u32()?;
            }
        }
        if self.version >= 9 {
            std::str::from_utf8(self.take(self.rest.len())?).ok()?.clone_into(&mut billed.words);
        }
        Some(billed)
    }

    /// Reads an optional string, which is stored as an empty string if it is absent. Returns `Some(None)` for an absent
    /// string, and `None` if the data cannot be read.
    pub(super) fn text(&mut self) -> Option<Option<Arc<str>>> {
        self.string().map(|text| Some(text).filter(|text| !text.is_empty()).map(Arc::from))
    }

    /// Uses `read` to read a field that was added in format `version`. For an older record, returns the default value
    /// without reading. Returns `None` if `read` fails.
    fn since_version<T: Default>(&mut self, version: u8, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        if self.version < version { Some(T::default()) } else { read(self) }
    }

    fn read_counted(&mut self) -> Option<CountedQuotas> {
        let windows = Windows { day: self.u64()?, month: self.u64()?, quarter: 0 };
        let quotas = if self.version > 3 { self.u64()? } else { self.u16()?.into() };
        Some(CountedQuotas { windows, quotas, ..CountedQuotas::default() })
    }
}
