#!/usr/bin/busybox sh
# PID 1 of a scripted machine. After its script it runs the commands that are typed on its console.
set -e
/usr/bin/busybox --install -s /usr/bin
export PATH=/usr/bin
for kind in proc:proc sysfs:sys devtmpfs:dev; do
    mkdir -p "/${kind#*:}"
    mount -t "${kind%:*}" none "/${kind#*:}"
done

cd /lib/modules/*
for wanted in @MODULES@; do
    for module in $(sed -n "s/^dep $wanted //p" modules.index) $wanted; do
        file=$(sed -n "s/^file $module //p" modules.index)
        [ -z "$file" ] || insmod "$file" 2>/dev/null || true
    done
done

@SCRIPT@

echo answer:
while read -r command; do
    echo answer: $(eval "$command" 2>&1)
done
