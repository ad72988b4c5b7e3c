// Package timerslack lets the kernel end the sleeps of the process a little late. Importing
// it is enough.
//
// While a Go program makes many short system calls, its monitor thread wakes every 20 us,
// and each wake-up preempts a thread that does work. On a busy node that was a third of all
// context switches. Threads inherit the slack and the runtime starts the monitor before any
// Go code runs, so it is set by a C constructor.
package timerslack

/*
#ifdef __linux__
#include <sys/prctl.h>

__attribute__((constructor)) static void keelstate_timer_slack(void) {
	const unsigned long default_ns = 50000, wanted_ns = 500000;
	// Another value was chosen by whoever started the process.
	if (prctl(PR_GET_TIMERSLACK, 0, 0, 0, 0) == default_ns) prctl(PR_SET_TIMERSLACK, wanted_ns, 0, 0, 0);
}
#endif
*/
import "C"
