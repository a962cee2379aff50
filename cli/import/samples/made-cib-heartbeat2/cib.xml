<cib><configuration>
  <crm_config><cluster_property_set id="o"><attributes>
    <nvpair id="o1" name="default-resource-stickiness" value="INFINITY"/>
    <nvpair id="o2" name="no_quorum_policy" value="stop"/>
  </attributes></cluster_property_set></crm_config>
  <nodes><node id="a" uname="node1" type="normal"/><node id="b" uname="node2" type="normal"/></nodes>
  <resources>
    <group id="www">
      <primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr"><instance_attributes id="ia"><attributes>
        <nvpair id="ip1" name="ip" value="192.168.0.33"/><nvpair id="ip2" name="netmask" value="255.255.255.0"/>
      </attributes></instance_attributes></primitive>
      <primitive id="web" class="lsb" type="apache2"/>
    </group>
    <primitive id="mail" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="ib"><attributes>
      <nvpair id="ip3" name="ip" value="192.168.0.34"/>
    </attributes></instance_attributes></primitive>
    <master_slave id="ms"><primitive id="drbd" class="ocf" provider="heartbeat" type="drbd"/></master_slave>
  </resources>
  <constraints>
    <rsc_location id="l" rsc="www"><rule id="r" score="INFINITY"><expression id="e" attribute="#uname" operation="eq" value="node1"/></rule></rsc_location>
    <rsc_order id="after" from="mail" type="after" to="www"/>
    <rsc_colocation id="apart" from="mail" to="www" score="-INFINITY"/>
    <rsc_colocation id="data" from="www" to="ms" score="INFINITY"/>
  </constraints>
</configuration></cib>
