#include "CPlatformNames.h"

#include <nss.h>

int martlet_select_host_modules(const char *modules) { return __nss_configure_lookup("hosts", modules); }
