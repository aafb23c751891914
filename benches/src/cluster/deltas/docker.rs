//! A docker daemon in a network namespace.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::Instant;

use crate::cluster::process::Process;
use crate::cluster::wait_for;

const START_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Docker {
    daemon: Process,
    dir: PathBuf,
}

impl Docker {
    /// Starts a daemon with its data in `dir`. Its storage driver mounts nothing.
    pub(super) async fn start(dir: &Path, namespace: &str) -> anyhow::Result<Self> {
        std::fs::create_dir_all(dir)?;
        std::fs::write(dir.join("daemon.json"), "{}")?;
        let mut arguments = vec![format!("--net=/run/netns/{namespace}"), "dockerd".to_owned()];
        for (option, name) in
            [("config-file", "daemon.json"), ("data-root", "data"), ("exec-root", "run"), ("pidfile", "pid")]
        {
            arguments.push(format!("--{option}={}", dir.join(name).display()));
        }
        arguments.push(format!("--host=unix://{}", dir.join("socket").display()));
        arguments.extend(["--iptables=false", "--bridge=none", "--storage-driver=vfs"].map(str::to_owned));
        let daemon = Process::start(Path::new("nsenter"), arguments, dir.join("log"))?;
        let docker = Self { daemon, dir: dir.into() };
        let started = wait_for("dockerd", START_TIMEOUT, async || {
            docker.command(&["version"]).output().await.ok().filter(|output| output.status.success())
        });
        started.await.with_context(|| docker.daemon.log_tail())?;
        Ok(docker)
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("docker");
        command.env("DOCKER_HOST", format!("unix://{}", self.dir.join("socket").display()));
        command.env("DOCKER_CONFIG", &self.dir).args(arguments).kill_on_drop(true);
        command
    }

    /// Pulls an image of one layer, and deletes it again. Returns the seconds until the layer was downloaded and its
    /// digest checked, and what `at_that_time` returned. Unpacking may fail: docker 20 cannot read zstd.
    pub(super) async fn pull<T>(
        &self,
        image: &str,
        at_that_time: impl Fn() -> T,
    ) -> anyhow::Result<(f64, T)> {
        let begin = Instant::now();
        let mut pull =
            self.command(&["pull", image]).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let (mut lines, mut result) =
            (BufReader::new(pull.stdout.take().context("no output")?).lines(), None);
        while let Some(line) = lines.next_line().await? {
            if line.ends_with("Download complete") {
                result = Some((begin.elapsed().as_secs_f64(), at_that_time()));
            }
        }
        let said = pull.wait_with_output().await?.stderr;
        let removed = self.command(&["image", "prune", "--all", "--force"]).output().await?;
        ensure!(removed.status.success(), "docker: {}", String::from_utf8_lossy(&removed.stderr));
        result.with_context(|| format!("docker pull {image}: {}", String::from_utf8_lossy(&said)))
    }

    /// Stops the daemon gracefully, so that it also ends its containerd.
    pub(super) async fn stop(mut self) -> anyhow::Result<()> {
        self.daemon.stop().await
    }
}
