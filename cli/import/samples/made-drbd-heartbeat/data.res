resource shop {
    device /dev/drbd3;
    meta-disk internal;
    net { protocol C; cram-hmac-alg sha1; shared-secret "two; {words}"; }
    on ash { disk /dev/sdb1; address 172.20.0.1:7790; }
    on fir { disk /dev/sdd1; address ipv4 172.20.0.2:7790; }
}
