//! Chooses a data directory, so that it lies on the volume that was mounted for it.
//!
//! A directory that has data is never abandoned for an empty one.

use std::fs;
use std::path::Path;

use crate::variables::Variables;

/// The image's own volume, and its value of `KAFKA_LOG_DIRS`.
pub(crate) const DEFAULT: &str = "/var/lib/kafka/data";

/// The file that identifies a data directory.
pub(crate) const META_FILE: &str = "highwater.meta";

const PARENT: &str = "/var/lib/kafka";
const BITNAMI: &str = "/bitnami/kafka/data";

/// The mount points for the data of ZooKeeper's images.
const ZOOKEEPER: [&str; 7] = [
    "/var/lib/zookeeper/data",
    "/var/lib/zookeeper",
    "/bitnami/zookeeper",
    "/bitnami",
    "/zookeeper/data",
    "/opt/zookeeper-3.4.13/data",
    "/data",
];

/// The data directories for other images' volumes, each with the mount points that ask for it.
const CUSTOMARY: [(&str, &[&str]); 8] = [
    (BITNAMI, &[BITNAMI, "/bitnami/kafka", "/bitnami"]),
    ("/kafka/data", &["/kafka/data", "/kafka"]),
    ("/tmp/kafka-logs", &["/tmp/kafka-logs"]),
    ("/tmp/kraft-broker-logs", &["/tmp/kraft-broker-logs"]),
    ("/tmp/kraft-combined-logs", &["/tmp/kraft-combined-logs"]),
    ("/tmp/kraft-controller-logs", &["/tmp/kraft-controller-logs"]),
    ("/var/lib/kraft-combined-logs", &["/var/lib/kraft-combined-logs"]),
    // The image's anonymous volume hides the folder `data` of this one.
    ("/var/lib/kafka/highwater", &[PARENT]),
];

/// A writable mount other than the root.
struct Mount {
    point: String,
    /// Whether the engine has created it for the image's `VOLUME`, and named it by 64 random digits.
    is_anonymous: bool,
}

/// Sets the data directory, unless Highwater's own variables name one. `in_file` is the `log.dirs` of the
/// broker's configuration file.
pub(crate) fn apply(variables: &mut Variables, in_file: Option<String>) {
    if variables.first_of(&["HIGHWATER_LOG_DIRS", "HIGHWATER_LOG_DIR"]).is_some() {
        return;
    }
    let Some(configured) = variables.broker("LOG_DIRS").filter(|list| !list.contains(',')) else { return };
    let has_data = |directory: &str| Path::new(directory).join(META_FILE).exists();

    // The image's own value of the variable would hide the other ways to name a directory.
    let hidden = variables.broker("LOG_DIR").map(str::to_owned).or(in_file.filter(|path| path.starts_with('/')));
    let hidden = hidden.filter(|_| configured == DEFAULT && !has_data(DEFAULT));
    let configured = hidden.unwrap_or_else(|| configured.to_owned());

    let (chosen, warning) = choose(&configured, &own_mounts(), has_data);
    if let Some(warning) = warning {
        crate::warn(warning);
    }
    variables.remove_broker("LOG_DIR");
    variables.set_broker("LOG_DIRS", chosen);
}

/// The directory of ZooKeeper's stand-in. Without its volume, a new container would let a broker form a second cluster.
pub(crate) fn of_zookeeper() -> &'static Path {
    let mounts = own_mounts();
    let mounted = ZOOKEEPER.into_iter().find(|point| mounts.iter().any(|mount| mount.point == *point));
    let Some(directory) = mounted.map(Path::new) else { return Path::new(DEFAULT) };

    let probe = directory.join(".highwater-probe");
    if let Err(error) = fs::write(&probe, "").and_then(|()| fs::remove_file(&probe)) {
        let remedy = "make it writable for user 1000, or a new container forgets the brokers";
        crate::warn(format_args!("cannot use {}: {error}; {remedy}", directory.display()));
        return Path::new(DEFAULT);
    }
    directory
}

fn own_mounts() -> Vec<Mount> {
    parse_mounts(&fs::read_to_string("/proc/self/mountinfo").unwrap_or_default())
}

/// The directory, with a warning if it is not where the user expects the data.
fn choose<'a>(configured: &'a str, mounts: &[Mount], has_data: impl Fn(&str) -> bool) -> (&'a str, Option<String>) {
    // A relative path lies in the working directory.
    let is_mounted = |path: &str| mounts.iter().any(|mount| Path::new(DEFAULT).join(path).starts_with(&mount.point));
    if configured != DEFAULT && is_mounted(configured) && !misses_volume(configured, PARENT, mounts) {
        return (configured, None);
    }

    // Beside a volume at the default path, the less specific mount points may hold anything.
    let has_own_volume = mounts.iter().any(|mount| mount.point == DEFAULT && !mount.is_anonymous);
    let customary = CUSTOMARY.into_iter().find(|(directory, points)| {
        let is_meant = !has_own_volume || *directory == BITNAMI || has_data(directory);
        is_meant && mounts.iter().any(|mount| points.contains(&mount.point.as_str()))
    });
    let wanted = match customary {
        Some((directory, _)) => directory,
        None if is_mounted(DEFAULT) => DEFAULT,
        None => configured,
    };

    let existing = [configured, DEFAULT].into_iter().find(|directory| has_data(directory));
    if let Some(existing) = existing.filter(|existing| *existing != wanted) {
        let warning = format!(
            "{existing} has data, so it is used and not the volume at {wanted}. To change that, stop the broker and \
             move the files"
        );
        return (existing, Some(warning));
    }

    // Apache's image keeps its data below /tmp, but a mount there is as often a scratch space.
    if misses_volume(wanted, "/tmp", mounts) {
        let warning = format!(
            "the data is in an anonymous volume, and not in the one at /tmp. To keep it, mount a volume at {DEFAULT}"
        );
        return (wanted, Some(warning));
    }

    let is_overruled = configured != DEFAULT && configured != wanted;
    (wanted, is_overruled.then(|| format!("{configured} is not on a volume, so the data is kept in {wanted}")))
}

/// Whether a directory lies in the image's anonymous volume, although another is mounted at `point`.
fn misses_volume(directory: &str, point: &str, mounts: &[Mount]) -> bool {
    let enclosing = mounts.iter().filter(|mount| Path::new(directory).starts_with(&mount.point));
    let innermost = enclosing.max_by_key(|mount| mount.point.len());
    innermost.is_some_and(|mount| mount.point == DEFAULT && mount.is_anonymous)
        && mounts.iter().any(|mount| mount.point == point)
}

/// Parses `/proc/self/mountinfo`.
fn parse_mounts(text: &str) -> Vec<Mount> {
    let is_random = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let mut mounts = Vec::new();
    for line in text.lines() {
        let [_, _, _, source, point, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else { continue };
        if point != "/" && options.starts_with("rw") {
            mounts.push(Mount { point: point.replace("\\040", " "), is_anonymous: source.split('/').any(is_random) });
        }
    }
    mounts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_lies_on_the_mounted_volume_unless_it_exists_elsewhere() {
        for (configured, volumes, with_data, expected, warns) in [
            (DEFAULT, &[][..], "", DEFAULT, false),
            (DEFAULT, &["/tmp"], "", DEFAULT, true),
            (DEFAULT, &["/tmp", DEFAULT], "", DEFAULT, false),
            ("/var/lib/kafka/data/a", &[PARENT], "", "/var/lib/kafka/highwater", true),
            ("/var/lib/kafka/data/a", &[PARENT], "/var/lib/kafka/data/a", "/var/lib/kafka/data/a", true),
            ("/var/lib/kafka/data/a", &[PARENT, DEFAULT], "", "/var/lib/kafka/data/a", false),
            (DEFAULT, &["/bitnami"], "", BITNAMI, false),
            (DEFAULT, &["/bitnami/kafka"], BITNAMI, BITNAMI, false),
            (DEFAULT, &["/bitnami/kafka"], DEFAULT, DEFAULT, true),
            (DEFAULT, &["/var/lib/kafka"], "", "/var/lib/kafka/highwater", false),
            (DEFAULT, &["/kafka", DEFAULT], "", DEFAULT, false),
            (DEFAULT, &["/kafka", DEFAULT], "/kafka/data", "/kafka/data", false),
            ("/data/logs", &["/data", "/bitnami"], DEFAULT, "/data/logs", false),
            ("/database", &["/data", DEFAULT], "", DEFAULT, true),
            ("/tmp/logs", &[DEFAULT], "/tmp/logs", "/tmp/logs", true),
            ("logs", &[], "", "logs", false),
        ] {
            let mut text = format!("1 0 0:1 / / rw\n2 1 0:2 /volumes/{}/_data {DEFAULT} rw\n", "a".repeat(64));
            for point in volumes {
                text += &format!("3 1 0:2 /volumes/named/_data {point} rw,relatime - ext4\n");
            }

            let (chosen, warning) = choose(configured, &parse_mounts(&text), |directory| directory == with_data);
            assert_eq!((chosen, warning.is_some()), (expected, warns), "{configured} with {volumes:?}");
        }
    }
}
