thebes_module(wire
	SOURCES error.c parse.c encode.c header.c own_headers.c lease_header.c lineage.c lineage_cause.c subject.c subject_index.c subject_transform.c json_fields.c connect.c info.c json_text.c json_verbatim.c json_writer.c mqtt_wire.c mqtt_properties.c
	DEPS base
	PRIVATE_DEPS PkgConfig::JANSSON)
