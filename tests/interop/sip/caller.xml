<?xml version="1.0"?>
<!-- Dials the value of -s, and logs which PBX accepted the call or why none did. -->
<scenario name="caller">
  <send retrans="500">
    <![CDATA[
      INVITE sip:[service]@hotline.example SIP/2.0
      Via: SIP/2.0/UDP [local_ip]:[local_port];branch=[branch];rport
      Max-Forwards: 70
      From: <sip:caller@[local_ip]>;tag=[pid]-[call_number]
      To: <sip:[service]@hotline.example>
      Call-ID: [call_id]
      CSeq: 1 INVITE
      Contact: <sip:caller@[local_ip]:[local_port]>
      Content-Length: 0
    ]]>
  </send>
  <recv response="100" optional="true"/>
  <recv response="302" optional="true" next="end">
    <action><log message="redirected"/></action>
  </recv>
  <recv response="503" optional="true" next="end">
    <action><log message="unavailable"/></action>
  </recv>
  <recv response="200">
    <action>
      <ereg regexp="[a-z]+@" search_in="hdr" header="Contact:" assign_to="pbx"/>
      <log message="[$pbx]"/>
    </action>
  </recv>
  <label id="end"/>
  <nop/>
</scenario>
