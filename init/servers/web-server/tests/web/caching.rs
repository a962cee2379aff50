//! Ranges, validators and media types.

use super::{Service, Site, eventually, fs};

#[test]
fn single_ranges_are_served() {
    let site = Site::new("ranges");
    fs::write(site.path().join("a.mp4"), "0123456789").unwrap();
    let service = Service::new(Some(&site.path()));
    for (range, status, content_range, body) in [
        ("bytes=0-1", 206, Some("bytes 0-1/10"), "01"),
        ("bytes=7-", 206, Some("bytes 7-9/10"), "789"),
        ("bytes=-2", 206, Some("bytes 8-9/10"), "89"),
        ("bytes=-20", 206, Some("bytes 0-9/10"), "0123456789"),
        ("bytes=9-18446744073709551615", 206, Some("bytes 9-9/10"), "9"),
        ("bytes=10-", 416, Some("bytes */10"), ""),
        ("bytes=-0", 416, Some("bytes */10"), ""),
        ("bytes=0-1,4-5", 200, None, "0123456789"),
        ("bytes=5-2", 200, None, "0123456789"),
        ("lines=0-1", 200, None, "0123456789"),
    ] {
        let answer = service.ask_with("GET", "/a.mp4", &[&format!("Range: {range}")]);
        let got = (answer.status, answer.header("content-range"), &answer.body[..]);
        assert_eq!(got, (status, content_range, body.as_bytes()), "{range}");
    }
    assert_eq!(service.get("/a.mp4").header("accept-ranges"), Some("bytes"));
}

/// Images have fixed times, so two versions of a file may differ in nothing but their content.
#[test]
fn entity_tags_follow_the_content_alone() {
    let sites = [Site::new("tags-1"), Site::new("tags-2")];
    let services = sites.each_ref().map(|site| Service::new(Some(&site.path())));
    for size in [10, 300_000] {
        let put = |site: &Site, byte: u8| {
            let new = site.path().join("new");
            fs::write(&new, vec![byte; size]).unwrap();
            fs::File::open(&new).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
            fs::rename(new, site.path().join("file")).unwrap();
        };
        let tag = |service: &Service| {
            eventually("a tag", || service.ask("HEAD", "/file").header("etag").map(str::to_owned))
        };
        let status = |headers: &[&str]| services[0].ask_with("GET", "/file", headers).status;
        sites.iter().for_each(|site| put(site, 1));
        let old = tag(&services[0]);
        assert_eq!(tag(&services[1]), old, "a failover keeps caches valid");
        let cached = format!("If-None-Match: \"other\", W/{old}");
        let resumed = ["Range: bytes=5-", &format!("If-Range: {old}")];
        let pinned = format!("If-Match: {old}");
        assert_eq!([status(&[&cached]), status(&resumed), status(&[&pinned])], [304, 206, 200]);

        put(&sites[0], 2);
        assert_ne!(tag(&services[0]), old);
        assert_eq!([status(&[&cached]), status(&resumed), status(&[&pinned])], [200, 200, 412]);
    }
}

#[test]
fn well_known_files_and_common_types_are_served() {
    let site = Site::new("types");
    fs::create_dir(site.path().join(".well-known")).unwrap();
    let service = Service::new(Some(&site.path()));
    for (name, kind) in [
        (".well-known/security.txt", "text/plain; charset=utf-8"),
        ("a.mp3", "audio/mpeg"),
        ("a.ttf", "font/ttf"),
        ("a.csv", "text/csv; charset=utf-8"),
        ("a.webmanifest", "application/manifest+json"),
    ] {
        fs::write(site.path().join(name), "x").unwrap();
        let answer = service.get(&format!("/{name}"));
        assert_eq!((answer.status, answer.header("content-type")), (200, Some(kind)), "{name}");
    }
}
