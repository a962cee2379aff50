# The kernel's iSCSI target, with a LUN for each of two disks.
ip link set eth0 up
ip address add 10.0.2.15/24 dev eth0
mkdir -p /var/target/pr /etc/target/pr
mount -t configfs none /sys/kernel/config
cd /sys/kernel/config/target
portal=iscsi/iqn.2026-01.test.kodo:disks/tpgt_1
mkdir -p $portal/np/10.0.2.15:3260
lun=0
for disk in vda vdb; do
    store=$PWD/core/iblock_0/$disk
    mkdir -p $store $portal/lun/lun_$lun
    echo udev_path=/dev/$disk > $store/control
    echo $disk > $store/wwn/vpd_unit_serial
    echo 1 > $store/enable
    ln -s $store $portal/lun/lun_$lun/disk
    lun=$((lun + 1))
done
for setting in authentication=0 demo_mode_write_protect=0 generate_node_acls=1; do
    echo ${setting#*=} > $portal/attrib/${setting%=*}
done
echo 1 > $portal/enable
