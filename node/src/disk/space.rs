//! The space of the data directory: that of its file system, within the disk quotas of the broker's user and group.

use std::fs::File;
use std::io;
use std::path::Path;

use highwater_core::disk::{Inodes, Space};
use highwater_os::{Allowance, DiskQuota};

use super::descriptor::with_descriptor;

pub(crate) fn space_of(directory: &Path) -> io::Result<Space> {
    let stat = rustix::fs::statvfs(directory)?;
    let space = Space {
        total: stat.f_blocks.saturating_mul(stat.f_frsize),
        usable: stat.f_bavail.saturating_mul(stat.f_frsize),
        inodes: (stat.f_files > 0).then_some(Inodes { total: stat.f_files, usable: stat.f_favail }),
    };

    let quotas = with_descriptor(|| File::open(directory)).map(|directory| highwater_os::disk_quotas(&directory));
    Ok(quotas.unwrap_or_default().into_iter().fold(space, within))
}

fn within(mut space: Space, quota: DiskQuota) -> Space {
    if let Some(Allowance { limit, used }) = quota.bytes {
        space.total = space.total.min(limit);
        space.usable = space.usable.min(limit.saturating_sub(used));
    }
    if let Some(Allowance { limit, used }) = quota.inodes {
        let inodes = space.inodes.get_or_insert(Inodes { total: limit, usable: limit });
        inodes.total = inodes.total.min(limit);
        inodes.usable = inodes.usable.min(limit.saturating_sub(used));
    }
    space
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quota_makes_the_disk_smaller_and_never_larger() {
        let disk = Space { total: 1000, usable: 500, inodes: None };
        for (limit, used, total, usable) in [(100, 30, 100, 70), (100, 120, 100, 0), (5000, 30, 1000, 500)] {
            let quota = DiskQuota { bytes: Some(Allowance { limit, used }), inodes: None };
            assert_eq!(within(disk, quota), Space { total, usable, inodes: None });
        }

        let quota = DiskQuota { bytes: None, inodes: Some(Allowance { limit: 10, used: 9 }) };
        assert_eq!(within(disk, quota), Space { inodes: Some(Inodes { total: 10, usable: 1 }), ..disk });
    }
}
