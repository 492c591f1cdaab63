//! Reads Docker's answers to `system df`, so that no byte is counted twice. Pure.

use proto::v1;
use serde_json::Value;
use std::collections::BTreeMap;

/// A figure is `None` if Docker did not tell it.
#[derive(Debug, Default)]
pub(super) struct DockerUsage {
    pub image_bytes: Option<u64>,
    /// Without the layers that images have too.
    pub cache_bytes: Option<u64>,
    /// The part of that which no build is using.
    pub idle_cache_bytes: u64,
    /// The writable layers, by container id.
    pub containers: Option<BTreeMap<String, u64>>,
    /// The images that no container uses.
    pub idle_images: Vec<v1::SpareImage>,
}

/// An answer that failed is `Null`.
pub(super) fn read([images, containers, cache]: &[Value; 3], has_containerd_store: bool) -> DockerUsage {
    let (listed, records) = (items(images, "Images", "ImageUsage"), items(cache, "BuildCache", "BuildCacheUsage"));
    let containers: Option<BTreeMap<String, u64>> = items(containers, "Containers", "ContainerUsage")
        .map(|all| all.iter().map(|one| (id(one), number(one, "SizeRw"))).collect());
    let cached = |is_counted: fn(&Value) -> bool| {
        records.map(|all| all.iter().filter(|one| is_counted(one)).map(|one| number(one, "Size")).sum::<u64>())
    };
    // The containerd store also keeps each layer's archive, which is at most as large, and leaves it out of this size.
    let copies = if has_containerd_store { 2 } else { 1 };
    let shared_bytes = |image: &Value| number(image, "Size").min(number(image, "SharedSize") * copies);
    let unique_bytes = |image: &Value| number(image, "Size") - shared_bytes(image);
    let mut image_bytes = images["LayersSize"].as_u64().or(images["ImageUsage"]["TotalSize"].as_u64());
    let mut cache_bytes = cached(|record| record["Shared"] != true);
    if has_containerd_store {
        // Its total includes the containers and the cache, and it calls records shared that no image has.
        let known = image_bytes.zip(listed).zip(containers.as_ref()).zip(cached(|_| true).zip(cache_bytes));
        (image_bytes, cache_bytes) = known
            .map(|(((total, listed), containers), (whole_cache, private_cache))| {
                let both = total.saturating_sub(containers.values().sum());
                let shared = listed.iter().map(shared_bytes).max().unwrap_or(0);
                let least = listed.iter().map(unique_bytes).sum::<u64>() + shared;
                let most = listed.iter().map(|image| number(image, "Size")).sum::<u64>();
                let of_images = both.saturating_sub(whole_cache).min(most).max(least).min(both);
                (of_images, (both - of_images).clamp(private_cache, whole_cache))
            })
            .unzip();
    }
    let busy_cache = cached(|record| record["InUse"] == true).unwrap_or(0);
    let idle = listed.into_iter().flatten().filter(|image| image["Containers"] == 0);
    let idle_images = idle.map(|image| spare(image, unique_bytes(image))).collect();
    let idle_cache_bytes = cache_bytes.unwrap_or(0).saturating_sub(busy_cache);
    DockerUsage { image_bytes, cache_bytes, idle_cache_bytes, containers, idle_images }
}

/// Docker 29 has moved the lists. An empty one may be `null`.
fn items<'a>(answer: &'a Value, old: &str, new: &str) -> Option<&'a [Value]> {
    answer.get(old).or(answer.get(new))?;
    Some(answer[new]["Items"].as_array().or(answer[old].as_array()).map_or(&[][..], Vec::as_slice))
}

fn id(item: &Value) -> String {
    item["Id"].as_str().unwrap_or_default().to_owned()
}

/// Docker leaves out some zeros.
fn number(item: &Value, field: &str) -> u64 {
    item[field].as_u64().unwrap_or(0)
}

fn spare(image: &Value, bytes: u64) -> v1::SpareImage {
    let texts = |field: &str| -> Vec<String> {
        let all = image[field].as_array().into_iter().flatten().filter_map(Value::as_str);
        all.filter(|text| !text.starts_with("<none>")).map(str::to_owned).collect()
    };
    v1::SpareImage { id: id(image), names: texts("RepoTags"), digests: texts("RepoDigests"), bytes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// From Docker 28.5 with the containerd store, in kB. Pruning then freed 26 010, and left 9 072 of images.
    fn after_a_build() -> [Value; 3] {
        let image =
            |id, size, containers| json!({"Id": id, "Size": size, "SharedSize": 1_982, "Containers": containers});
        let records = [(20_001, true), (4, false), (3_002, true), (6_004, true), (1_080, true)];
        [
            json!({"LayersSize": 42_081, "Images": [image("app:1", 9_070, 0), image("base:1", 3_063, 1)]}),
            json!({"Containers": [{"Id": "c", "SizeRw": 7_000}]}),
            json!({"BuildCache": records.map(|(size, shared)| json!({"Size": size, "Shared": shared}))}),
        ]
    }

    #[test]
    fn the_containerd_store_counts_neither_cache_nor_containers_as_images() {
        let usage = read(&after_a_build(), true);
        assert_eq!((usage.image_bytes, usage.idle_cache_bytes), (Some(9_070), 26_011));
        assert_eq!(Vec::from_iter(usage.idle_images.iter().map(|it| (&*it.id, it.bytes))), [("app:1", 5_106)]);
        let classic = read(&after_a_build(), false);
        assert_eq!((classic.image_bytes, classic.cache_bytes), (Some(42_081), Some(4)));
    }

    #[test]
    fn a_failed_answer_is_unknown_and_an_empty_one_is_zero() {
        let mut answers = after_a_build();
        answers[2] = Value::Null;
        let sizes = |answers: &[Value; 3], containerd| {
            let usage = read(answers, containerd);
            (usage.image_bytes, usage.cache_bytes)
        };
        assert_eq!([sizes(&answers, false), sizes(&answers, true)], [(Some(42_081), None), (None, None)]);
        answers[2] = json!({"BuildCache": null});
        assert_eq!(sizes(&answers, false), (Some(42_081), Some(0)));
    }
}
