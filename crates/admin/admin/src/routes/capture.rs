//! `/api/v1/admin/capture`: the settings of content capture, and the captured requests.

pub(super) mod content;
pub(super) mod settings;
