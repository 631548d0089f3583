//! Every row of the table of special files in `docs/use/cli.md` has tests here.

use std::fs;
use std::path::Path;

/// The first cell of each row, with its tests as `FILE::TEST`.
const ROWS: [(&str, &[&str]); 7] = [
    (
        "File",
        &[
            "put::a_file_that_is_being_written_is_refused",
            "get::a_file_keeps_its_mode_and_a_new_one_has_the_umasks",
            "get::a_file_keeps_its_owner_or_is_not_replaced",
            "get::a_file_keeps_its_access_list",
        ],
    ),
    ("Hard link", &[LINKS, "get::other_names_of_a_file_keep_the_old_bytes"]),
    ("Symbolic link", &[LINKS, "get::a_link_stays_and_what_it_leads_to_is_replaced", SKIPPED]),
    ("Broken link", &[LINKS, REFUSED]),
    (
        "Pipe or character device",
        &[
            "put::what_can_be_read_but_once_is_stored_whole",
            "get::a_pipe_is_written_into_and_waits_for_its_reader",
            "get::a_device_is_written_into",
            SKIPPED,
        ],
    ),
    ("Block device", &["put::a_block_device_is_stored_and_written_as_a_whole"]),
    ("Socket", &[LINKS, REFUSED]),
];
const LINKS: &str = "put::links_holes_and_second_names_are_stored_as_files";
const REFUSED: &str = "get::where_nothing_can_be_stored_it_says_so";
const SKIPPED: &str = "sync::what_is_no_file_is_neither_sent_nor_deleted";

#[test]
fn every_documented_kind_of_file_has_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(root.join("docs/use/cli.md")).expect("the page exists");
    let rows = page.lines().skip_while(|line| !line.starts_with("| Local entry |")).skip(2);
    let documented: Vec<&str> = rows.map_while(|row| row.split('|').nth(1)).map(str::trim).collect();
    assert_eq!(documented, ROWS.map(|(kind, _)| kind));
    for name in ROWS.iter().flat_map(|(_, tests)| *tests) {
        let (file, test) = name.split_once("::").expect("FILE::TEST");
        let source = fs::read_to_string(root.join(format!("tests/cluster/machine/{file}.rs"))).expect("a source");
        assert!(source.contains(&format!("async fn {test}(")), "{name} is not a test");
    }
}
