//! Tests of the archive on disks that fail.

mod damage_test;
mod faulty_disk_test;
mod full_test;
mod sled_test;
