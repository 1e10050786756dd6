//! Which lines are called for. The database knows that before the call, so that a dead node's lost calls can be told from lines that only waited
//! there. Lines that start together share a commit.

use store::batches::{BatchStore, Id};
use tokio::sync::{mpsc, oneshot};

/// Lines of one commit.
const TOGETHER: usize = 512;

/// A line, and who waits until it counts as sent; without anybody it does so no more.
#[derive(Debug)]
pub(crate) struct Note(u64, Option<oneshot::Sender<()>>);

/// Takes notes for [`write`].
#[derive(Debug)]
pub(crate) struct Notes(pub(crate) mpsc::UnboundedSender<Note>);

impl Notes {
    /// Says whether a line may be sent: not where the database is down, or has given it to another worker.
    pub(crate) async fn before_call(&self, line: u64) -> bool {
        let (done, is_done) = oneshot::channel();
        self.0.send(Note(line, Some(done))).is_ok() && is_done.await.is_ok()
    }

    /// Its call has come back, and it waits for another.
    pub(crate) fn after_call(&self, line: u64) {
        // A worker that leaves gives all of its lines back.
        let _ = self.0.send(Note(line, None));
    }
}

/// Brings notes to the database, in their order.
pub(crate) async fn write(store: &BatchStore, (batch, worker): (Id, u64), mut notes: mpsc::UnboundedReceiver<Note>) {
    let mut taken = Vec::new();
    while notes.recv_many(&mut taken, TOGETHER).await > 0 {
        for alike in taken.chunk_by_mut(|one, next| one.1.is_some() == next.1.is_some()) {
            let (lines, is_sent): (Vec<u64>, bool) = (alike.iter().map(|note| note.0).collect(), alike[0].1.is_some());
            // The worker's turns say that the database is down.
            let noted = store.note_sent(batch, worker, &lines, is_sent).await.unwrap_or_default();
            for done in alike.iter_mut().filter(|note| noted.contains(&note.0)).filter_map(|note| note.1.take()) {
                let _ = done.send(());
            }
        }
        taken.clear();
    }
}
