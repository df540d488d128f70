/* SPDX-License-Identifier: Apache-2.0 */
/* operation_links — the column `links` of a request in operations.def. Behind a leaf connection, a gateway or an import, a
 * request runs with the rights of that link. So the sender's own server checks first that the request can do no more than
 * its user may (thebes/auth_delegation.h). The column has no default. */
#ifndef THEBES_OPERATION_LINKS_H
#define THEBES_OPERATION_LINKS_H

/* What a user needs, besides the permission for the subject, to send the request over a link. The order counts. */
enum links_rule {
	LINKS_NEVER,        /* only clients of the cluster itself send it */
	LINKS_MANAGEMENT,   /* to be a management user */
	LINKS_ALL_SUBJECTS, /* to be allowed to publish to every subject */
	LINKS_WHOLE_API,    /* the right to every request, because this one makes or reveals others */
	LINKS_SETTINGS,     /* the same; every subject if the settings of a station name a destination */
	LINKS_RESET,        /* to be allowed to delete and create the consumer */
	LINKS_REWIND,       /* the same, if only a right on the station allows the subject */
	LINKS_DELETE,       /* to be allowed to delete the messages of the stream */
	LINKS_TRACE,        /* to be allowed to get the messages and the dead letters of the stream */
	LINKS_FILTERED,     /* nothing, but the answer names no stations unless the user is allowed every subject */
	/* The rights on what the body names. */
	LINKS_CONFIG,   /* the subjects, sources and destinations of a stream */
	LINKS_RESTORE,  /* the same in the member `config` */
	LINKS_CONSUMER, /* the consumer under its other subjects, and its deliver subject */
	LINKS_GET,      /* the messages that it can find */
	LINKS_INFO,     /* the subjects that it lists */
	LINKS_COPY,     /* the member `subject` */
	LINKS_RESEND,   /* the subjects of the stream, if it resends to the station */
	LINKS_SUBJECT,  /* nothing: the handler does and shows the same for every user. */
};

#endif
