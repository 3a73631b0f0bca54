//! Reads the memory limit of the process's cgroup, and what its sockets hold.

use std::fs;

/// A limit above this means "unlimited", which cgroup v1 represents as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 50;

/// The memory limit of this process's cgroup, or of a parent group if that is lower. `None` without cgroups.
pub(super) fn memory_limit() -> Option<u64> {
    let own = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let texts = limit_files(&own).into_iter().filter_map(|path| fs::read_to_string(path).ok());
    texts.filter_map(|text| limit(&text)).min()
}

/// The files that may contain a limit. Inside a container, its group is mounted as the root. Outside, the group and its
/// parents have their own paths.
fn limit_files(own: &str) -> Vec<String> {
    let mut files = Vec::new();
    let mut add = |root: &str, path: &str, file: &str| {
        let parents = path.match_indices('/').map(|(end, _)| &path[..end]).filter(|path| !path.is_empty());
        files.extend(parents.chain([path]).map(|path| format!("{root}{path}/{file}")));
    };
    for line in own.lines() {
        let mut fields = line.splitn(3, ':');
        if let (Some(_), Some(controllers), Some(path)) = (fields.next(), fields.next(), fields.next()) {
            let path = path.trim_end_matches('/');
            if controllers.is_empty() {
                add("/sys/fs/cgroup", path, "memory.max");
            } else if controllers.split(',').any(|c| c == "memory") {
                add("/sys/fs/cgroup/memory", path, "memory.limit_in_bytes");
            }
        }
    }
    files.push("/sys/fs/cgroup/memory.max".to_owned());
    files.push("/sys/fs/cgroup/memory/memory.limit_in_bytes".to_owned());
    files
}

fn limit(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|bytes| *bytes < UNLIMITED_BYTES)
}

/// What the kernel charges to this process's cgroup for sockets. `None` without cgroup v2.
#[must_use]
pub fn socket_bytes() -> Option<u64> {
    let own = fs::read_to_string("/proc/self/cgroup").ok()?;
    // Without a cgroup namespace, a container's group is mounted as the root but has its path on the host.
    let stat =
        fs::read_to_string(stat_file(&own)?).or_else(|_| fs::read_to_string("/sys/fs/cgroup/memory.stat"));
    sock(&stat.ok()?)
}

fn stat_file(own: &str) -> Option<String> {
    let path = own.lines().find_map(|line| line.strip_prefix("0::"))?;
    Some(format!("/sys/fs/cgroup{path}/memory.stat"))
}

fn sock(stat: &str) -> Option<u64> {
    stat.lines().find_map(|line| line.strip_prefix("sock "))?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_of_cgroups_are_supported() {
        let v1 = limit_files("5:cpu,memory:/kubepods/pod1\n");
        assert_eq!(
            v1[..2],
            [
                "/sys/fs/cgroup/memory/kubepods/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/kubepods/pod1/memory.limit_in_bytes"
            ]
        );
        assert_eq!(limit_files("0::/\n")[0], "/sys/fs/cgroup/memory.max");
        let v2 = limit_files("0::/system.slice/cache.service\n");
        assert_eq!(
            v2[0], "/sys/fs/cgroup/system.slice/memory.max",
            "a limit of the parent group applies, too"
        );
        assert_eq!(limit("max\n"), None);
        assert_eq!(limit("9223372036854771712\n"), None);
        assert_eq!(limit("268435456\n"), Some(256 << 20));
    }

    #[test]
    fn only_version_2_charges_sockets() {
        let own = stat_file("5:memory:/a\n0::/system.slice/cache.service\n");
        assert_eq!(own.unwrap(), "/sys/fs/cgroup/system.slice/cache.service/memory.stat");
        assert_eq!(stat_file("5:memory:/a\n"), None);
        assert_eq!(sock("anon 8192\nsock_throttled 1\nsock 4096\nvmalloc 0\n"), Some(4096));
    }
}
