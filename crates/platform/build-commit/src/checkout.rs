//! Finds the commit that is checked out. It reads Git's files directly, because `cargo install --git` and the container
//! build work without the `git` program or without the repository's objects.

use std::path::{Path, PathBuf};

/// The state of the Git checkout that contains this workspace.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkout {
    /// The full commit ID, or `None` if it is unknown.
    pub(crate) commit: Option<String>,
    /// The files to watch. If `commit` is known, at least one of them changes when another commit is checked out.
    pub(crate) files: Vec<String>,
}

impl Checkout {
    /// Reads the checkout of the package in `package_dir`. Only a repository at the workspace root counts, so sources
    /// that were unpacked or vendored inside another repository have no commit.
    pub(crate) fn containing(package_dir: &Path) -> Self {
        let root = package_dir.ancestors().find(|root| root.join("crates/platform/build-commit").is_dir());
        let mut checkout = Self::default();
        checkout.commit = root.and_then(|root| checkout.resolve_head(root)).filter(|commit| is_commit(commit));
        checkout
    }

    fn resolve_head(&mut self, root: &Path) -> Option<String> {
        let mut git_dir = root.join(".git");
        // In a linked worktree or a submodule, `.git` is a file that contains the directory's path.
        if git_dir.is_file() {
            git_dir = root.join(self.read(git_dir)?.strip_prefix("gitdir: ")?);
        }
        let head = self.read(git_dir.join("HEAD"))?;
        let Some(branch) = head.strip_prefix("ref: ") else { return Some(head) };
        let shared_dir = git_dir.join(self.read(git_dir.join("commondir")).unwrap_or_default());
        if let Some(commit) = self.read(shared_dir.join(branch)) {
            return Some(commit);
        }
        // The next commit on a packed branch creates a new file, which cannot be watched yet. Only the branch's reflog
        // reveals that change. Without a reflog, the commit is left unknown, because it could become stale.
        self.read(shared_dir.join("logs").join(branch))?;
        let packed = self.read(shared_dir.join("packed-refs"))?;
        let mut refs = packed.lines().filter_map(|line| line.split_once(' '));
        refs.find(|(_, name)| *name == branch).map(|(commit, _)| commit.to_owned())
    }

    /// Reads a file, and adds it to the watched files.
    fn read(&mut self, path: PathBuf) -> Option<String> {
        let bytes = std::fs::read(&path).ok()?;
        self.files.push(path.into_os_string().into_string().ok()?);
        Some(String::from_utf8_lossy(&bytes).trim().to_owned())
    }
}

/// Returns whether `text` is a full or abbreviated commit ID.
pub(crate) fn is_commit(text: &str) -> bool {
    (7..=64).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    fn git(dir: &Path, arguments: &str) -> String {
        let mut command = Command::new("git");
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("GIT_CONFIG_NOSYSTEM", "1");
        command.current_dir(dir).args(["-c", "user.name=Test", "-c", "user.email=test@example.org"]);
        let output = command.args(arguments.split(' ')).output().unwrap();
        assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn create_sources(root: &Path) {
        std::fs::create_dir_all(root.join("crates/platform/build-commit")).unwrap();
    }

    fn repository(root: &Path) {
        create_sources(root);
        git(root, "init --initial-branch=main");
        git(root, "commit --allow-empty --message=first");
    }

    fn checkout(root: &Path) -> Checkout {
        Checkout::containing(&root.join("crates/admin/cli"))
    }

    /// Runs a Git command, and asserts that the commit is correct afterwards and that a watched file has changed.
    #[track_caller]
    fn assert_noticed(root: &Path, arguments: &str) {
        let files = checkout(root).files;
        let contents = || files.iter().map(|file| std::fs::read(file).ok()).collect::<Vec<_>>();
        let before = contents();
        git(root, arguments);
        assert_ne!(contents(), before, "{arguments}");
        assert_eq!(checkout(root).commit, Some(git(root, "rev-parse HEAD")), "{arguments}");
    }

    #[test]
    fn every_change_of_the_commit_changes_a_watched_file() {
        let dir = tempfile::tempdir().unwrap();
        let [clone, worktree] = ["clone", "worktree"].map(|name| dir.path().join(name));
        repository(&clone);
        git(&clone, "worktree add ../worktree");
        create_sources(&worktree);
        for root in [&clone, &worktree] {
            for arguments in [
                "commit --allow-empty --message=loose",
                "pack-refs --all",
                "commit --allow-empty --message=packed",
                "pack-refs --all",
                "reset --soft HEAD~",
                "checkout --detach HEAD~",
                "commit --allow-empty --message=detached",
                "checkout -",
            ] {
                assert_noticed(root, arguments);
            }
        }
    }

    #[test]
    fn the_commit_is_unknown_if_it_could_be_wrong() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        create_sources(root);
        assert_eq!(checkout(root), Checkout::default());

        repository(root);
        create_sources(&root.join("unpacked"));
        assert_eq!(checkout(&root.join("unpacked")), Checkout::default());

        git(root, "pack-refs --all");
        std::fs::remove_dir_all(root.join(".git/logs")).unwrap();
        assert_eq!(checkout(root).commit, None, "a packed branch has no reflog");

        git(root, "commit --allow-empty --message=second");
        std::fs::remove_dir_all(root.join("crates")).unwrap();
        assert_eq!(checkout(root), Checkout::default(), "the repository contains only a copy of the package");
    }
}
