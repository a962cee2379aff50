resource data {
    device /dev/drbd0;
    disk /dev/disk/by-partlabel/data;
    meta-disk internal;
    net {
        protocol C;
        max-buffers 8000;
        # tuned: ping-int 1; ping-timeout 5; connect-int 2;
    }
    on node1 { address 10.9.8.1:7788; }
    on node2 { address 10.9.8.2:7788; }
}
