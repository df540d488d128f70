target_sources(thebes_web PRIVATE
	message.c partitions.c batch.c produce.c republish.c reader.c browse.c follow.c decode.c consume.c acks.c subjects.c gateway.c query.c)
