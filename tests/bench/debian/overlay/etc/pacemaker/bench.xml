<configuration>
  <crm_config/>
  <nodes>
    <node id="1" uname="node1"/>
    <node id="2" uname="node2"/>
  </nodes>
  <resources>
    <primitive id="fence" class="stonith" type="fence_instant">
      <instance_attributes id="fence-settings">
        <nvpair id="fence-settings-pcmk_host_list" name="pcmk_host_list" value="node1 node2"/>
      </instance_attributes>
    </primitive>
    <clone id="replicas">
      <meta_attributes id="replicas-settings">
        <nvpair id="replicas-settings-promotable" name="promotable" value="true"/>
        <nvpair id="replicas-settings-notify" name="notify" value="true"/>
        <nvpair id="replicas-settings-clone-max" name="clone-max" value="2"/>
        <nvpair id="replicas-settings-promoted-max" name="promoted-max" value="1"/>
      </meta_attributes>
      <primitive id="drbd" class="ocf" provider="linbit" type="drbd">
        <instance_attributes id="drbd-settings">
          <nvpair id="drbd-settings-drbd_resource" name="drbd_resource" value="data"/>
        </instance_attributes>
        <operations>
          <op id="drbd-promoted" name="monitor" interval="29s" role="Promoted"/>
          <op id="drbd-unpromoted" name="monitor" interval="31s" role="Unpromoted"/>
        </operations>
      </primitive>
    </clone>
    <group id="database">
      <primitive id="data" class="ocf" provider="heartbeat" type="Filesystem">
        <instance_attributes id="data-settings">
          <nvpair id="data-settings-device" name="device" value="/dev/drbd0"/>
          <nvpair id="data-settings-directory" name="directory" value="/data"/>
          <nvpair id="data-settings-fstype" name="fstype" value="ext4"/>
          <nvpair id="data-settings-options" name="options" value="noatime"/>
        </instance_attributes>
        <operations>
          <op id="data-monitor" name="monitor" interval="30s"/>
        </operations>
      </primitive>
      <primitive id="postgresql" class="ocf" provider="heartbeat" type="pgsql">
        <instance_attributes id="postgresql-settings">
          <nvpair id="postgresql-settings-pgctl" name="pgctl" value="/usr/lib/postgresql/17/bin/pg_ctl"/>
          <nvpair id="postgresql-settings-psql" name="psql" value="/usr/lib/postgresql/17/bin/psql"/>
          <nvpair id="postgresql-settings-pgdata" name="pgdata" value="/data/postgresql"/>
          <nvpair id="postgresql-settings-config" name="config" value="/etc/postgresql/postgresql.conf"/>
        </instance_attributes>
        <operations>
          <op id="postgresql-monitor" name="monitor" interval="30s"/>
        </operations>
      </primitive>
      <primitive id="web" class="ocf" provider="heartbeat" type="nginx">
        <instance_attributes id="web-settings">
          <nvpair id="web-settings-configfile" name="configfile" value="/etc/nginx/nginx.conf"/>
        </instance_attributes>
        <operations>
          <op id="web-monitor" name="monitor" interval="30s"/>
        </operations>
      </primitive>
      <primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="vip-settings">
          <nvpair id="vip-settings-ip" name="ip" value="192.168.0.33"/>
          <nvpair id="vip-settings-cidr_netmask" name="cidr_netmask" value="24"/>
        </instance_attributes>
        <operations>
          <op id="vip-monitor" name="monitor" interval="30s"/>
        </operations>
      </primitive>
    </group>
  </resources>
  <constraints>
    <rsc_colocation id="with-primary" rsc="database" with-rsc="replicas" with-rsc-role="Promoted" score="INFINITY"/>
    <rsc_order id="after-primary" first="replicas" first-action="promote" then="database" then-action="start"/>
  </constraints>
  <rsc_defaults>
    <meta_attributes id="resources">
      <nvpair id="resources-resource-stickiness" name="resource-stickiness" value="1000"/>
    </meta_attributes>
  </rsc_defaults>
  <op_defaults>
    <meta_attributes id="operations">
      <nvpair id="operations-timeout" name="timeout" value="120s"/>
    </meta_attributes>
  </op_defaults>
</configuration>
