//! Anonymous volumes: a slot's next container gets the same ones, and never writes to them beside the last.

use super::check_script;

#[test]
fn a_container_that_began_beside_its_predecessor_waits_for_their_volume_and_gets_the_name_last() {
    check_script(
        "volume db /data fresh
         run t1 db.1 image=db
         list
         > t1 prepare shop-db-1
         > t1 says #1 preparing
         ok t1
         > t1 says #1 preparing
         > t1 start c1
         > t1 says #1 starting
         ok t1
         > t1 says #1 running
         volume db /data another
         run t2 db.1 image=db
         > t1 says #1 running
         > t2 prepare shop-db-1 with fresh at /data
         > t2 says #1 preparing
         ok t2
         > t2 says #1 preparing
         stop t1
         > t1 says #1 running
         > t2 says #1 preparing
         > t1 stop c1 2000
         ok t1
         > t1 says #1 exited code=143
         > t1 remove c1
         ok t1
         > t1 says #1 stopped code=143
         > t2 start c2
         > t2 says #1 starting
         ok t2
         > t2 says #1 running
         > t2 call c2 shop-db-1
         refuse t2
         due
         > due Some(100)
         at 100
         > t2 call c2 shop-db-1
         ok t2",
    );
}

#[test]
fn what_the_server_knows_of_a_slot_is_handed_over_when_nothing_of_it_is_left() {
    check_script(
        "volume db /data fresh
         ahead t2 db.1 image=db
         knows t2 /data of-before
         list
         > t2 fetch
         > t2 says #1 preparing
         ok t2
         > t2 says #1 prepared
         run t2 db.1 image=db
         > t2 prepare shop-db-1 from what was fetched with of-before at /data",
    );
}
