#pragma once

#include "CPlatformArguments.h"
#include "CPlatformDisk.h"
#include "CPlatformMemory.h"
#include "CPlatformNames.h"
#include "CPlatformOpenSSL.h"
#include "CPlatformPasswords.h"
#include "CPlatformProcess.h"
#include "CPlatformSockets.h"
#include "CPlatformThread.h"
