/* The clock of the virtual processor that runs now.  A trace function advances it for each bytecode; see meter.py. */

#include <Python.h>

/* The prices and the count of one code object. */
typedef struct Account {
    PyObject *code;
    int is_free;
    double call_s;
    long long bytecodes;
    struct Account *next;
} Account;

static Account *accounts, *current; /* `current` is NULL after a return, until the caller's next bytecode */
static Py_ssize_t account_slot;
static PyObject *price_of_call, *trace_lines, *trace_opcodes;
static double time_s, bytecode_s, slowdown = 1;
static int is_counting;

static Account *open_account(PyObject *code) {
    PyObject *price = PyObject_CallOneArg(price_of_call, code);
    if (!price) return NULL;
    Account opened = {Py_NewRef(code), price == Py_None, price == Py_None ? 0 : PyFloat_AsDouble(price), 0, accounts};
    Py_DECREF(price);
    Account *account = malloc(sizeof opened);
    if (!account) return (Account *)PyErr_NoMemory();
    *account = opened;
    accounts = account;
    return PyUnstable_Code_SetExtra(code, account_slot, account) < 0 ? NULL : account;
}

static Account *account_of(PyFrameObject *frame) {
    PyObject *code = (PyObject *)PyFrame_GetCode(frame);
    Py_DECREF(code); /* the frame keeps it */
    void *account = NULL;
    if (PyUnstable_Code_GetExtra(code, account_slot, &account) < 0) return NULL;
    return account ? account : open_account(code);
}

static int trace(PyObject *unused, PyFrameObject *frame, int event, PyObject *argument) {
    if (!is_counting) return 0;
    if (event == PyTrace_OPCODE) {
        if (!current && !(current = account_of(frame))) return -1;
        current->bytecodes++;
        time_s += bytecode_s * slowdown;
    } else if (event == PyTrace_CALL) {
        if (!(current = account_of(frame))) return -1;
        time_s += current->call_s * slowdown;
        if (PyObject_SetAttr((PyObject *)frame, trace_lines, Py_False) < 0) return -1;
        return current->is_free ? 0 : PyObject_SetAttr((PyObject *)frame, trace_opcodes, Py_True);
    } else if (event == PyTrace_RETURN) {
        current = NULL;
    }
    return 0;
}

static PyObject *set_prices(PyObject *module, PyObject *arguments) {
    if (!PyArg_ParseTuple(arguments, "dO", &bytecode_s, &price_of_call)) return NULL;
    Py_INCREF(price_of_call);
    Py_RETURN_NONE;
}

static PyObject *set_clock(PyObject *module, PyObject *arguments) {
    double before = slowdown;
    return PyArg_ParseTuple(arguments, "dd", &time_s, &slowdown) ? PyFloat_FromDouble(before) : NULL;
}

static PyObject *count(PyObject *module, PyObject *is_on) {
    int was_counting = is_counting;
    is_counting = is_on == Py_True;
    current = NULL;
    /* Removing the trace function would rewrite the bytecode of all functions each time. */
    if (is_counting) PyEval_SetTrace(trace, NULL);
    return PyBool_FromLong(was_counting);
}

static PyObject *now(PyObject *module, PyObject *unused) { return PyFloat_FromDouble(time_s); }

static PyObject *charge(PyObject *module, PyObject *seconds) {
    time_s += PyFloat_AsDouble(seconds) * slowdown;
    return PyErr_Occurred() ? NULL : PyFloat_FromDouble(time_s);
}

static PyObject *bytecodes(PyObject *module, PyObject *unused) {
    PyObject *pairs = PyList_New(0);
    for (Account *account = accounts; pairs && account; account = account->next) {
        PyObject *pair = Py_BuildValue("OL", account->code, account->bytecodes);
        if (!pair || PyList_Append(pairs, pair) < 0) Py_CLEAR(pairs);
        Py_XDECREF(pair);
    }
    return pairs;
}

static PyMethodDef methods[] = {
    {"set_prices", set_prices, METH_VARARGS, "Take the seconds of a bytecode, and a function that prices the call of a code object."},
    {"set_clock", set_clock, METH_VARARGS, "Take the time, and the factor by which all prices grow.  Return the former factor."},
    {"count", count, METH_O, "Switch the counting of bytecodes on or off, and return whether it was on."},
    {"now", now, METH_NOARGS, "Return the time in seconds."},
    {"charge", charge, METH_O, "Advance the clock by a price in seconds, and return the time."},
    {"bytecodes", bytecodes, METH_NOARGS, "Return each code object with its bytecodes so far."},
    {NULL},
};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, "meter", NULL, -1, methods};

PyMODINIT_FUNC PyInit_meter(void) {
    account_slot = PyUnstable_Eval_RequestCodeExtraIndex(NULL);
    trace_lines = PyUnicode_InternFromString("f_trace_lines");
    trace_opcodes = PyUnicode_InternFromString("f_trace_opcodes");
    return trace_lines && trace_opcodes ? PyModule_Create(&definition) : NULL;
}
