//! Access to inodes that never follows a symlink, and never opens a FIFO or a device.

use std::fs::{self, File};
use std::io::{Error, ErrorKind, Result};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

use rustix::fs::{self as sys, AtFlags, FallocateFlags, FileType, Mode, OFlags, StatxFlags, Timespec};
use rustix::io::Errno;

use crate::codec::{Decoder, Encode};
use crate::error::{Context, ensure, if_present};
use crate::index::{Attributes, Entry, Time, Xattrs, as_path, segments, split};
use crate::removal::remove_tree;

/// For all extended attributes of one inode, which must fit into one frame.
const MAX_XATTR_BYTES: usize = 1 << 20;
/// The kernel's limit for one value, and for the list of names.
const XATTR_BUFFER_BYTES: usize = 64 << 10;
/// The label belongs to the host's policy, and cannot be removed.
const SELINUX_LABEL: &[u8] = b"security.selinux";

pub const EXT4: u32 = 0xef53;
pub const XFS: u32 = 0x5846_5342;
pub const BTRFS: u32 = 0x9123_683e;
pub const TMPFS: u32 = 0x0102_1994;

#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Identity {
    pub device: u64,
    pub number: u64,
    /// A mix of birth time and type, because inode numbers are reused.
    pub birth: u64,
}

#[derive(Clone, Copy)]
pub struct Stat {
    pub identity: Identity,
    pub attributes: Attributes,
    pub ctime: Time,
    pub allocated_bytes: u64,
    pub links: u32,
}

impl Stat {
    /// An empty name stands for `dir` itself.
    pub fn at(dir: impl AsFd, name: &[u8]) -> Result<Self> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH | AtFlags::NO_AUTOMOUNT;
        let s = sys::statx(dir, name, flags, StatxFlags::BASIC_STATS | StatxFlags::BTIME)?;
        let mode = u32::from(s.stx_mode);
        let birth = (s.stx_btime.tv_sec as u64) << 34 | u64::from(s.stx_btime.tv_nsec) << 4 | u64::from(mode >> 12);
        Ok(Self {
            identity: Identity { device: sys::makedev(s.stx_dev_major, s.stx_dev_minor), number: s.stx_ino, birth },
            attributes: Attributes {
                mode,
                uid: s.stx_uid,
                gid: s.stx_gid,
                mtime: (s.stx_mtime.tv_sec, s.stx_mtime.tv_nsec),
                size: if FileType::from_raw_mode(mode).is_file() { s.stx_size } else { 0 },
                rdev: sys::makedev(s.stx_rdev_major, s.stx_rdev_minor),
            },
            ctime: (s.stx_ctime.tv_sec, s.stx_ctime.tv_nsec),
            links: s.stx_nlink,
            allocated_bytes: s.stx_blocks.saturating_mul(512),
        })
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let (Identity { device, number, birth }, a) = (self.identity, self.attributes);
        out.number(device).number(number).number(birth).number(a.mode.into()).number(a.uid.into()).number(a.gid.into());
        out.number(a.mtime.0 as u64).number(a.mtime.1.into()).number(a.size).number(a.rdev);
        out.number(self.ctime.0 as u64).number(self.ctime.1.into());
        out.number(self.allocated_bytes).number(self.links.into());
    }

    pub fn decode(d: &mut Decoder<'_>) -> Result<Self> {
        let time = |d: &mut Decoder<'_>| -> Result<Time> { Ok((d.number::<u64>()? as i64, d.number()?)) };
        let identity = Identity { device: d.number()?, number: d.number()?, birth: d.number()? };
        let (mode, uid, gid, mtime) = (d.number()?, d.number()?, d.number()?, time(d)?);
        let attributes = Attributes { mode, uid, gid, mtime, size: d.number()?, rdev: d.number()? };
        Ok(Self { identity, attributes, ctime: time(d)?, allocated_bytes: d.number()?, links: d.number()? })
    }

    pub fn is_unchanged(&self, earlier: &Self) -> bool {
        self.ctime == earlier.ctime && self.attributes == earlier.attributes
    }
}

/// An `O_PATH` descriptor: it stays with its inode, whatever happens to the name.
pub struct Inode(OwnedFd);

impl AsFd for Inode {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

impl Inode {
    const FLAGS: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

    /// Opens a directory whose ancestors the caller trusts.
    pub fn dir(path: &Path) -> Result<Self> {
        sys::open(path, Self::FLAGS | OFlags::DIRECTORY, Mode::empty()).map(Self).cannot("open the directory", path)
    }

    /// Descends one segment at a time, so a symlink on the way is "not a directory". An empty path is this inode.
    pub fn below(&self, path: impl AsRef<[u8]>) -> Result<Self> {
        let mut reached: Option<Self> = None;
        for name in segments(path.as_ref()).filter(|name| !name.is_empty()) {
            reached = Some(Self(sys::openat(reached.as_ref().unwrap_or(self), name, Self::FLAGS, Mode::empty())?));
        }
        reached.map_or_else(|| self.0.try_clone().map(Self), Ok)
    }

    /// For the calls that refuse `O_PATH` descriptors. It leads to this very inode, even if that is a symlink.
    fn proc_path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    pub fn stat(&self) -> Result<Stat> {
        Stat::at(self, b"")
    }

    pub fn file_system(&self) -> Result<u32> {
        Ok(sys::fstatfs(self)?.f_type as u32)
    }

    pub fn open(&self, access: OFlags) -> Result<File> {
        let kind = self.stat()?.attributes.kind();
        ensure(kind.is_file() || kind.is_dir(), "expected a regular file, but found a special file")?;
        let open = |flags| sys::open(self.proc_path(), access | OFlags::CLOEXEC | flags, Mode::empty());
        // NFS refuses `O_NOATIME` to a root that it squashes.
        Ok(open(OFlags::NOATIME).or_else(|_| open(OFlags::empty()))?.into())
    }

    pub fn target(&self) -> Result<Vec<u8>> {
        Ok(sys::readlinkat(self, "", Vec::new())?.into_bytes())
    }

    pub fn xattrs(&self) -> Result<Xattrs> {
        let path = self.proc_path();
        let mut names = Vec::with_capacity(XATTR_BUFFER_BYTES);
        match sys::listxattr(&path, rustix::buffer::spare_capacity(&mut names)) {
            Err(Errno::NOTSUP) => 0,
            other => other?,
        };
        let (mut xattrs, mut bytes) = (Vec::new(), names.len());
        for name in names.split(|&byte| byte == 0).filter(|name| !name.is_empty() && *name != SELINUX_LABEL) {
            let mut value = Vec::with_capacity(XATTR_BUFFER_BYTES);
            bytes += match sys::getxattr(&path, name, rustix::buffer::spare_capacity(&mut value)) {
                Err(Errno::NODATA) => continue,
                other => other?,
            };
            if bytes > MAX_XATTR_BYTES {
                return Err(Error::other(format!(
                    "the file's extended attributes exceed {MAX_XATTR_BYTES} bytes; remove some attributes"
                )));
            }
            xattrs.push((name.to_vec(), value.to_vec()));
        }
        xattrs.sort();
        Ok(xattrs)
    }

    /// The order matters: `chown` clears capabilities and set-id bits, and setting an ACL changes the mode.
    pub fn set_metadata(&self, entry: &Entry) -> Result<()> {
        let (path, Attributes { mode, uid, gid, mtime, .. }) = (self.proc_path(), entry.attributes);
        sys::chownat(self, "", Some(sys::Uid::from_raw(uid)), Some(sys::Gid::from_raw(gid)), AtFlags::EMPTY_PATH)?;
        let present = self.xattrs()?;
        for (name, _) in present.iter().filter(|xattr| !entry.xattrs.contains(xattr)) {
            sys::removexattr(&path, &name[..]).cannot("remove the attribute", as_path(name))?;
        }
        for (name, value) in entry.xattrs.iter().filter(|xattr| !present.contains(xattr)) {
            sys::setxattr(&path, &name[..], value, sys::XattrFlags::empty())
                .cannot("set the attribute", as_path(name))?;
        }
        if !entry.kind().is_symlink() {
            sys::chmod(&path, Mode::from_raw_mode(mode))?;
        }
        let times = sys::Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: sys::UTIME_OMIT },
            last_modification: Timespec { tv_sec: mtime.0, tv_nsec: mtime.1.into() },
        };
        Ok(sys::utimensat(sys::CWD, &path, &times, AtFlags::empty())?)
    }

    /// Removes whatever is at the path below this directory, if anything.
    pub fn remove(&self, path: impl AsRef<[u8]>) -> Result<()> {
        let (parent, name) = split(path.as_ref());
        let Some(parent) = if_present(self.below(parent))? else { return Ok(()) };
        match if_present(sys::unlinkat(&parent, name, AtFlags::empty())) {
            Err(e) if e.kind() == ErrorKind::IsADirectory => remove_tree(&parent.proc_path().join(as_path(name))),
            other => other.map(drop),
        }
    }
}

/// Turns one block into zeros.
pub fn punch(file: &File, offset: u64, len: u64) -> Result<()> {
    match sys::fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, len) {
        Err(Errno::NOTSUP) => file.write_all_at(&vec![0; len as usize], offset),
        other => Ok(other?),
    }
}

pub fn create_private_dir(path: &Path) -> Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path).cannot("create", path)
}

/// Opens a file in a private directory for reading and writing, and creates it if it is missing.
pub fn private_file(path: &Path, flags: OFlags) -> Result<File> {
    let flags = flags | OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    sys::open(path, flags, Mode::RUSR | Mode::WUSR).map(File::from).cannot("create", path)
}
