//! Follows the configuration file while the node runs: changed models and aliases are taken over at once, anything else waits for the
//! next start. A file that is not in order changes nothing.

use super::FileArgs;
use crate::config::{Config, find_file};
use operator::Admin;
use std::time::Duration;

/// How often the file is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The configuration as it was last read.
pub(super) struct Reload {
    files: FileArgs,
    text: String,
    config: Config,
}

impl Reload {
    /// Begins with what the node was started with.
    pub(super) fn new(files: FileArgs, config: Config) -> Self {
        // Read before the node serves: a change that is made at once is one, too.
        let unread = Self { files, text: String::new(), config };
        Self { text: unread.read().unwrap_or_default(), ..unread }
    }

    /// Follows, as long as the process lives.
    pub(super) async fn follow(mut self, admin: Admin) {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some(text) = self.read().filter(|text| *text != self.text) else { continue };
            self.text = text;
            self.take_over(&admin).await;
        }
    }

    fn read(&self) -> Option<String> {
        find_file(self.files.config.as_deref(), &self.files.env).ok().map(|(_, text)| text)
    }

    async fn take_over(&mut self, admin: &Admin) {
        let loaded = match self.files.load() {
            Ok(loaded) => loaded.config,
            Err(sentences) => {
                for sentence in sentences {
                    tracing::error!(
                        sentence,
                        "the changed configuration is not in order; models and aliases stay as they were"
                    );
                }
                return;
            }
        };
        let (api, known) = (&loaded.api, &mut self.config.api);
        if (&api.aliases, &api.provider.local) != (&known.aliases, &known.provider.local) {
            admin.set_file(api.clone()).await;
            let (models, aliases) = (api.provider.local.pools.len(), api.aliases.len());
            tracing::info!(models, aliases, "models and aliases were reloaded");
            known.aliases.clone_from(&api.aliases);
            known.provider.local.clone_from(&api.provider.local);
        }
        if loaded != self.config {
            tracing::warn!(
                "the configuration file has other changes too; they take effect when the node is started again"
            );
        }
    }
}
