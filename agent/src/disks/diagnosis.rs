//! Says what fills a disk that runs short, for the node's condition and so for its alert.
//!
//! Each change of a condition is an entry in the Raft log. So the text has no figures, and is renewed only rarely.

use proto::disk::{BUILD_CACHE, PRUNE_BUILD_CACHE};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

use super::file_systems::FileSystem;
use super::survey::Survey;
use super::{ADVICE_MIN_BYTES, Disks, is_like};

/// After this, the text is renewed once the disk has changed by a hundredth of its size.
const KEPT_FOR: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Diagnosis {
    /// When it was made, and the disk at that time.
    made: Option<(Instant, FileSystem)>,
    clauses: Vec<String>,
}

impl Diagnosis {
    /// Never waits: there are no clauses until a survey has seen the disk as it is. Without a disk, it starts anew.
    pub(crate) fn of(&mut self, disks: &Arc<Disks>, short: Option<&FileSystem>) -> Vec<String> {
        if self.made.as_ref().map(|(_, then)| then.device) != short.map(|disk| disk.device) {
            *self = Diagnosis::default();
        }
        let Some(disk) = short else { return Vec::new() };
        let holds = self.made.as_ref().is_some_and(|(at, then)| {
            at.elapsed() < KEPT_FOR || then.used_bytes.abs_diff(disk.used_bytes) <= disk.size_bytes / 100
        });
        if !holds {
            match disks.latest().filter(|survey| is_like(survey, disk, 100)) {
                Some(survey) => {
                    *self = Diagnosis { made: Some((Instant::now(), disk.clone())), clauses: clauses(&survey, disk) }
                }
                None => disks.refresh(),
            }
        }
        self.clauses.clone()
    }
}

fn clauses(survey: &Survey, disk: &FileSystem) -> Vec<String> {
    let (parts, mut clauses) = (survey.parts(disk.device), Vec::new());
    let bytes = |part: &proto::v1::DiskPart| part.size.map_or(0, |size| size.bytes);
    // A part that was not measured may be the largest.
    if parts.iter().all(|part| part.size.is_some_and(|size| !size.partial)) {
        let large = parts.iter().filter(|part| bytes(part) >= disk.used_bytes / 10).take(3);
        let titles = Vec::from_iter(large.map(|part| part.title()));
        clauses.push(format!("the most space is taken by {}", titles.join(", then ")));
    }
    let has_cache = parts.iter().any(|part| part.kind == BUILD_CACHE && bytes(part) > 0);
    if has_cache && survey.idle_cache_bytes >= ADVICE_MIN_BYTES {
        clauses.push(format!("it is safe to delete the build cache with `{PRUNE_BUILD_CACHE}` on that host"));
    }
    clauses
}

#[cfg(test)]
mod tests {
    use super::super::tests::survey_of;
    use super::*;
    use proto::disk::{IMAGES, LOGS, VOLUMES};

    #[tokio::test(start_paused = true)]
    async fn the_text_names_what_is_on_this_disk_and_does_not_follow_each_survey() {
        let (disks, mut diagnosis) = (Disks::new(None), Diagnosis::default());
        let disk = |used_bytes| FileSystem { size_bytes: 1_000, used_bytes, ..Default::default() };
        let surveyed = |used, sizes: &[(&'static str, Option<u64>)]| {
            disks.surveys.send_modify(|surveys| surveys.latest = Some(Arc::new(survey_of(disk(used), sizes))));
        };
        let mut told = |used: Option<u64>| diagnosis.of(&disks, used.map(disk).as_ref()).join("; ");

        surveyed(100, &[(IMAGES, Some(90))]);
        assert_eq!(told(Some(920)), "", "that survey is from before the disk filled up");
        surveyed(920, &[(IMAGES, Some(300)), (VOLUMES, Some(600)), (LOGS, Some(5))]);
        assert_eq!(told(Some(920)), "the most space is taken by volumes, then images");
        surveyed(990, &[(BUILD_CACHE, Some(990))]);
        assert_eq!(told(Some(990)), "the most space is taken by volumes, then images");
        tokio::time::advance(KEPT_FOR).await;
        assert!(told(Some(990)).starts_with("the most space is taken by build cache; it is safe to delete"));

        told(None);
        surveyed(990, &[(IMAGES, Some(900)), (VOLUMES, None)]);
        assert_eq!(told(Some(990)), "");
    }
}
