<cib><configuration>
  <crm_config><cluster_property_set id="o">
    <nvpair id="o1" name="stonith-enabled" value="false"/><nvpair id="o2" name="cluster-name" value="shop"/>
  </cluster_property_set></crm_config>
  <rsc_defaults><meta_attributes id="d"><nvpair id="d1" name="resource-stickiness" value="100"/>
    <nvpair id="d2" name="migration-threshold" value="5"/><nvpair id="d3" name="failure-timeout" value="120s"/></meta_attributes></rsc_defaults>
  <nodes><node id="1" uname="pcmk-1"/><node id="2" uname="pcmk-2"/><node id="3" uname="pcmk-3"/></nodes>
  <resources>
    <primitive id="ClusterIP" class="ocf" provider="heartbeat" type="IPaddr2">
      <instance_attributes id="i"><nvpair id="i1" name="ip" value="192.168.122.120"/><nvpair id="i2" name="cidr_netmask" value="24"/></instance_attributes>
    </primitive>
    <primitive id="WebSite" class="ocf" provider="heartbeat" type="apache">
      <instance_attributes id="w"><nvpair id="w1" name="configfile" value="/etc/httpd/conf/httpd.conf"/></instance_attributes>
      <operations><op id="s" name="start" timeout="40s" interval="0s"/><op id="m" name="monitor" interval="1min"/></operations>
    </primitive>
    <clone id="Proxies"><primitive id="Proxy" class="systemd" type="haproxy"/><meta_attributes id="c"><nvpair id="c1" name="clone-max" value="2"/></meta_attributes></clone>
  </resources>
  <constraints>
    <rsc_colocation id="with" rsc="WebSite" with-rsc="ClusterIP" score="INFINITY"/>
    <rsc_order id="then" first="ClusterIP" then="WebSite" kind="Mandatory"/>
    <rsc_location id="like" rsc="WebSite" node="pcmk-1" score="50"/>
    <rsc_location id="never" rsc="ClusterIP" node="pcmk-3" score="-INFINITY"/>
  </constraints>
</configuration></cib>
