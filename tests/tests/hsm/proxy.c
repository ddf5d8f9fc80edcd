/* A PKCS#11 proxy for SoftHSM that simulates a network-attached device. Signing takes DELAY_MS, and blocks while
 * FOLDER/hang exists. Calls are logged to FOLDER/calls. */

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
enum { INITIALIZE = 0, LOGIN = 18, SIGN = 43 };

static struct functions real, own;
static atomic_ulong signing;

static void note(const char *call, word number) {
    int file = open(FOLDER "/calls", O_WRONLY | O_APPEND | O_CREAT, 0600);
    dprintf(file, "%s %lu\n", call, number);
    close(file);
}

static word initialize(void *arguments) {
    word result = ((word(*)(void *))real.at[INITIALIZE])(arguments);
    note("initialize", result);
    return result;
}

static word login(word session, word user, void *pin, word length) {
    word result = ((word(*)(word, word, void *, word))real.at[LOGIN])(session, user, pin, length);
    note("login", result);
    return result;
}

static word sign(word session, void *data, word length, void *signature, word *signature_length) {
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
    own.at[LOGIN] = login;
    own.at[SIGN] = sign;
    *list = &own;
    return result;
}
