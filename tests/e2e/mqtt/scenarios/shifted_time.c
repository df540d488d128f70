/* SPDX-License-Identifier: Apache-2.0 */
/* Mosquitto reads the wall clock with time(), which hostile/shifted_clock.c does not shift. Preloaded beside that
 * library, this one makes it follow clock_gettime(). */
#include <time.h>

time_t time(time_t *timer)
{
	struct timespec now = { 0 };
	(void)clock_gettime(CLOCK_REALTIME, &now);
	if (timer) *timer = now.tv_sec;
	return now.tv_sec;
}
