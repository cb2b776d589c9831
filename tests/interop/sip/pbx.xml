<?xml version="1.0"?>
<!-- A PBX that answers OPTIONS and accepts every call. Its Contact is the value of -s. -->
<scenario name="pbx">
  <recv request="OPTIONS" optional="true" next="answer"/>
  <recv request="INVITE"/>
  <label id="answer"/>
  <send>
    <![CDATA[
      SIP/2.0 200 OK
      [last_Via:]
      [last_From:]
      [last_To:];tag=[pid]-[call_number]
      [last_Call-ID:]
      [last_CSeq:]
      Contact: <sip:[service]@[local_ip]:[local_port]>
      Content-Length: 0
    ]]>
  </send>
</scenario>
