//! `/api/v1/admin/capture`: the settings of content capture, and the captured requests.

pub(crate) mod content;
pub(crate) mod settings;
