resource stone {
    net {
        protocol C;
        max-buffers 4000;
    }
    on flint {
        node-id 0;
        volume 0 {
            device minor 4;
            disk /dev/sdb1;
        }
    }
    on slate {
        volume 0 {
            device minor 4;
            disk /dev/sdc1;
        }
    }
    connection {
        host flint address ipv4 10.8.1.11:7794;
        host slate address ipv4 10.8.1.12:7794;
    }
}
