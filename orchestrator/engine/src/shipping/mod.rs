//! The rules of images and uploads: which one a release keeps, and which nodes hold it.

pub mod artifacts;
pub mod images;
