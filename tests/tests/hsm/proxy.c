/* A PKCS#11 proxy for SoftHSM that simulates a network-attached device. Signing takes DELAY_MS, and blocks while
 * FOLDER/hang exists. FOLDER/sessions, if it exists, holds the number of sessions that other applications leave.
 * Calls are logged to FOLDER/calls. */

#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

typedef unsigned long word;

/* CK_FUNCTION_LIST of version 2.40, and places in it. */
struct functions {
    unsigned char version[2];
    void *at[68];
};
enum { INITIALIZE = 0, OPEN_SESSION = 12, CLOSE_SESSION = 13, LOGIN = 18, SIGN = 43 };
enum { CKR_SESSION_CLOSED = 0xb0, CKR_SESSION_COUNT = 0xb1 };

static struct functions real, own;
static atomic_ulong signing, sessions;

static void note(const char *call, word number) {
    int file = open(FOLDER "/calls", O_WRONLY | O_APPEND | O_CREAT, 0600);
    dprintf(file, "%s %lu\n", call, number);
    close(file);
}

static word initialize(void *arguments) {
    word result = ((word(*)(void *))real.at[INITIALIZE])(arguments);
    sessions = 0;
    note("initialize", result);
    return result;
}

static word sessions_max(void) {
    FILE *file = fopen(FOLDER "/sessions", "r");
    word limit = -1;
    if (file) {
        fscanf(file, "%lu", &limit);
        fclose(file);
    }
    return limit;
}

static word open_session(word slot, word flags, void *application, void *notify, word *session) {
    word result = CKR_SESSION_COUNT;
    if (++sessions <= sessions_max()) {
        result = ((word(*)(word, word, void *, void *, word *))real.at[OPEN_SESSION])(slot, flags, application, notify, session);
    }
    sessions -= result != 0;
    note("open", result);
    return result;
}

static word close_session(word session) {
    word result = ((word(*)(word))real.at[CLOSE_SESSION])(session);
    sessions -= result == 0;
    return result;
}

static word login(word session, word user, void *pin, word length) {
    word result = ((word(*)(word, word, void *, word))real.at[LOGIN])(session, user, pin, length);
    note("login", result);
    return result;
}

static word sign(word session, void *data, word length, void *signature, word *signature_length) {
    if (sessions_max() == 0) {
        return CKR_SESSION_CLOSED;
    }
    /* Without a buffer the call only asks for the length. */
    if (signature) {
        note("sign", ++signing);
        usleep(DELAY_MS * 1000);
        while (access(FOLDER "/hang", F_OK) == 0) {
            usleep(10000);
        }
        signing--;
    }
    return ((word(*)(word, void *, word, void *, word *))real.at[SIGN])(session, data, length, signature, signature_length);
}

word C_GetFunctionList(struct functions **list) {
    setenv("SOFTHSM2_CONF", FOLDER "/softhsm2.conf", 1);
    word (*get)(struct functions **) = dlsym(dlopen(SOFTHSM, RTLD_NOW), "C_GetFunctionList");
    word result = get(list);
    own = real = **list;
    own.at[INITIALIZE] = initialize;
    own.at[OPEN_SESSION] = open_session;
    own.at[CLOSE_SESSION] = close_session;
    own.at[LOGIN] = login;
    own.at[SIGN] = sign;
    *list = &own;
    return result;
}
