/* SPDX-License-Identifier: Apache-2.0 */
/* generate — man pages, reference pages of the manual and shell completion, from the tables of the program. Not part of
 * the server. */
#ifndef THEBES_GENERATE_H
#define THEBES_GENERATE_H

#include "thebes/base.h"

/* ---- man pages ---- */

void man_print_commands(struct buf *out); /* thebes(1) */
void man_print_settings(struct buf *out); /* thebes.conf(5) */

/* ---- the manual ---- */

void reference_print_commands(struct buf *out);         /* docs/reference/commands.md */
void reference_print_metrics(struct buf *out);          /* docs/reference/metrics.md */
void reference_print_errors(struct buf *out);           /* docs/reference/errors.md */
void reference_print_routes(struct buf *out);           /* docs/reference/routes.md */
void reference_print_station_settings(struct buf *out); /* docs/reference/settings.md */
void console_print_settings(struct buf *out);           /* console/lib/setting-rows.js */
/* Appends text so that Markdown shows it unchanged, also in a table. */
void reference_print_text(struct buf *out, const char *text);

/* ---- the Helm chart ---- */

void chart_print_reloadable(struct buf *out); /* helm/thebes/templates/_reloadable.tpl */

/* ---- roff.c: text in man pages ---- */

/* Appends the text so that man prints it unchanged. Starts no line. */
void roff_append(struct buf *out, struct slice text);
/* Appends one line of text. */
void roff_line(struct buf *out, const char *text);
/* Appends a paragraph with a hanging indent: bold tag, text on the next line. */
void roff_item(struct buf *out, const char *tag, const char *text);
/* Appends lines without filling them. */
void roff_example(struct buf *out, const char *lines);
/* Converts paragraphs, lists ("- "), `code` and **bold** of Markdown. */
void roff_markdown(struct buf *out, struct slice text);

#endif
