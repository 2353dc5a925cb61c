//! The disk quotas of users and groups, which `statvfs` ignores. It does reflect those of projects.

use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;

use rustix::process::{getegid, geteuid};

use crate::{Allowance, DiskQuota};

/// The unit of the limits on space.
const QUOTA_BLOCK_BYTES: u64 = 1024;

/// The quotas that this process's new files in a directory count against. It needs Linux 5.14.
pub fn disk_quotas(directory: &File) -> Vec<DiskQuota> {
    let user = geteuid();
    let inherited = directory.metadata().ok().filter(|metadata| metadata.mode() & libc::S_ISGID != 0);
    let group = inherited.map_or(getegid().as_raw(), |metadata| metadata.gid());

    // No quota is enforced for the id 0, whose limits are the defaults of the others on XFS.
    let owners = [(libc::USRQUOTA, user.as_raw()), (libc::GRPQUOTA, group)].into_iter().filter(|(_, id)| *id != 0);
    owners.filter_map(|(kind, id)| read_quota(directory, kind, id)).map(|quota| convert(&quota)).collect()
}

fn read_quota(directory: &File, kind: libc::c_int, id: u32) -> Option<libc::dqblk> {
    // SAFETY: the structure has only integers.
    let mut quota: libc::dqblk = unsafe { std::mem::zeroed() };
    let command = libc::QCMD(libc::Q_GETQUOTA, kind);
    // SAFETY: the descriptor is open, and the kernel writes only the structure that the pointer leads to.
    let result = unsafe { libc::syscall(libc::SYS_quotactl_fd, directory.as_raw_fd(), command, id, &raw mut quota) };
    (result == 0).then_some(quota)
}

/// A soft limit counts like a hard one, which it becomes after its grace period.
fn convert(quota: &libc::dqblk) -> DiskQuota {
    let lower = |soft: u64, hard: u64| [soft, hard].into_iter().filter(|limit| *limit > 0).min();
    let blocks = lower(quota.dqb_bsoftlimit, quota.dqb_bhardlimit);
    let inodes = lower(quota.dqb_isoftlimit, quota.dqb_ihardlimit);
    DiskQuota {
        bytes: blocks
            .map(|blocks| Allowance { limit: blocks.saturating_mul(QUOTA_BLOCK_BYTES), used: quota.dqb_curspace }),
        inodes: inodes.map(|limit| Allowance { limit, used: quota.dqb_curinodes }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lower_limit_counts_and_zero_is_none() {
        for (soft, hard, expected) in [(0, 0, None), (0, 8, Some(8192)), (4, 0, Some(4096)), (4, 8, Some(4096))] {
            let quota = libc::dqblk {
                dqb_bhardlimit: hard,
                dqb_bsoftlimit: soft,
                dqb_curspace: 100,
                dqb_ihardlimit: 0,
                dqb_isoftlimit: 0,
                dqb_curinodes: 3,
                dqb_btime: 0,
                dqb_itime: 0,
                dqb_valid: 0,
            };
            let bytes = expected.map(|limit| Allowance { limit, used: 100 });
            assert_eq!(convert(&quota), DiskQuota { bytes, inodes: None });
        }
    }
}
