//! What ties this release to earlier ones: the versions of State, and the causes that they send only as text.

pub mod causes;
pub mod versions;
