"""Passes the nodes' exports to the OpenTelemetry Collector, and the spans that it accepts to Jaeger."""

from concurrent.futures import ThreadPoolExecutor

import grpc
import httpx
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest as Request
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse as Response

SERVICE = "opentelemetry.proto.collector.trace.v1.TraceService"


def attributes(owner):
    return {item.key: item.value.string_value or str(item.value.int_value) for item in owner.attributes}


def to_zipkin(span, node):
    return {
        "traceId": span.trace_id.hex(),
        "id": span.span_id.hex(),
        **({"parentId": span.parent_span_id.hex()} if span.parent_span_id else {}),
        "name": span.name,
        "timestamp": span.start_time_unix_nano // 1000,
        "duration": max(1, (span.end_time_unix_nano - span.start_time_unix_nano) // 1000),
        "localEndpoint": {"serviceName": node},
        "tags": attributes(span),
    }


class Relay:
    """Listens on `port`. `exports` has the bytes of all exports, and `rejections` those that the Collector refused."""

    def __init__(self, port, collector_port, zipkin_port):
        self.exports, self.rejections = [], []
        self.collector = grpc.insecure_channel(f"127.0.0.1:{collector_port}").unary_unary(f"/{SERVICE}/Export")
        self.zipkin_url = f"http://127.0.0.1:{zipkin_port}/api/v2/spans"
        methods = {"Export": grpc.unary_unary_rpc_method_handler(self.export)}
        self.server = grpc.server(ThreadPoolExecutor(3), [grpc.method_handlers_generic_handler(SERVICE, methods)])
        self.server.add_insecure_port(f"127.0.0.1:{port}")
        self.server.start()

    def export(self, request, _context):
        self.exports.append(request)
        try:
            response = self.collector(request)
        except grpc.RpcError as error:
            self.rejections.append(str(error))
            raise
        if (partial := Response.FromString(response).partial_success).rejected_spans:
            self.rejections.append(partial.error_message)
        for of_node in Request.FromString(request).resource_spans:
            node = attributes(of_node.resource)["service.instance.id"]
            spans = [to_zipkin(span, node) for scope in of_node.scope_spans for span in scope.spans]
            httpx.post(self.zipkin_url, json=spans).raise_for_status()
        return response
