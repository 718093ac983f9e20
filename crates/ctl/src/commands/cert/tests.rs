use super::*;
use std::os::unix::fs::PermissionsExt;

#[test]
fn files_are_created_once_and_keys_are_private() {
    let dir = std::env::temp_dir().join(format!("quoratectl-cert-{:x}", fastrand::u64(..)));
    let validity = Validity::days_from(time::now(), 1);
    let create = |name: &str| create_signed(&dir, name, &[], validity).is_ok();
    assert!(!create("alice"), "there is no CA yet");
    assert!(create_ca(&dir, validity).is_ok() && create("alice"));
    fs::write(dir.join("bob.key"), "a key without its certificate").unwrap();
    let contents = || {
        let paths = fs::read_dir(&dir)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let mut all: Vec<_> = paths.map(|path| (fs::read(&path).unwrap(), path)).collect();
        all.sort();
        all
    };
    let before = contents();
    assert!(create_ca(&dir, validity).is_err());
    for refused in [
        "alice",
        "bob",
        CA,
        "",
        "./x",
        &"x".repeat(NAME_CHARS_MAX + 1),
    ] {
        assert!(!create(refused), "{refused}");
    }
    assert_eq!(contents(), before);
    assert!(create(&"x".repeat(NAME_CHARS_MAX)));
    for key in ["ca.key", "alice.key"] {
        let mode = fs::metadata(dir.join(key)).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{key}");
    }
    fs::remove_dir_all(dir).unwrap();
}
